package snapshot

import (
	"bufio"
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	magic      = "atollsnp"
	version    = 1
	mostHeader = 64 << 10
	pieceSize  = 256 << 10
	mostPiece  = 1 << 20
	context1   = "atoll snapshot 1\n" // keeps a signature from meaning something else
	sealSize   = ed25519.PublicKeySize + ed25519.SignatureSize
)

// sealer writes the outer file.
type sealer struct {
	w     *bufio.Writer
	sum   hash.Hash
	piece []byte
}

func newSealer(w io.Writer, h Header) (*sealer, error) {
	header, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	if len(header) > mostHeader {
		return nil, fmt.Errorf("header of %d bytes", len(header))
	}
	s := &sealer{w: bufio.NewWriterSize(w, pieceSize), sum: sha256.New(), piece: make([]byte, 0, pieceSize)}
	head := binary.BigEndian.AppendUint32([]byte(magic), version)
	head = binary.BigEndian.AppendUint32(head, uint32(len(header)))
	return s, s.put(append(head, header...))
}

func (s *sealer) put(b []byte) error {
	s.sum.Write(b)
	_, err := s.w.Write(b)
	return err
}

// Write implements io.Writer for the encrypted part.
func (s *sealer) Write(b []byte) (n int, err error) {
	for n < len(b) {
		k := min(len(b)-n, pieceSize-len(s.piece))
		s.piece = append(s.piece, b[n:n+k]...)
		n += k
		if len(s.piece) == pieceSize {
			if err := s.flush(); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

func (s *sealer) flush() error {
	if len(s.piece) == 0 {
		return nil
	}
	err := errors.Join(s.put(binary.BigEndian.AppendUint32(nil, uint32(len(s.piece)))), s.put(s.piece))
	s.piece = s.piece[:0]
	return err
}

// seal ends the file with the signature.
func (s *sealer) seal(signer ed25519.PrivateKey) error {
	if err := errors.Join(s.flush(), s.put(make([]byte, 4))); err != nil {
		return err
	}
	sig := ed25519.Sign(signer, append([]byte(context1), s.sum.Sum(nil)...))
	if _, err := s.w.Write(append(bytes.Clone(signer.Public().(ed25519.PublicKey)), sig...)); err != nil {
		return err
	}
	return s.w.Flush()
}

// opener reads the outer file. Its Read gives the encrypted part; at its end the signature has been checked.
type opener struct {
	Header Header
	Signer ed25519.PublicKey // known at the end

	r    *bufio.Reader
	sum  hash.Hash
	left int
	done bool
}

// cutOff makes every end of file that comes too early a damage.
func cutOff(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it is cut off", ErrDamaged)
	}
	return err
}

func newOpener(r io.Reader) (*opener, error) {
	o := &opener{r: bufio.NewReaderSize(r, pieceSize), sum: sha256.New()}
	head := make([]byte, len(magic)+8)
	if err := o.get(head); err != nil {
		return nil, err
	}
	if string(head[:len(magic)]) != magic {
		return nil, remedy.Wrap(fmt.Errorf("%w: this is no snapshot of atoll", ErrDamaged), "name a file that `atoll snapshot save` has made")
	}
	if v := binary.BigEndian.Uint32(head[len(magic):]); v != version {
		return nil, remedy.Wrap(fmt.Errorf("%w (form %d)", ErrNewer, v), "install the version of atoll that made it, or a later one")
	}
	size := binary.BigEndian.Uint32(head[len(magic)+4:])
	if size > mostHeader {
		return nil, fmt.Errorf("%w: header of %d bytes", ErrDamaged, size)
	}
	header := make([]byte, size)
	if err := o.get(header); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(header, &o.Header); err != nil {
		return nil, fmt.Errorf("%w: header: %w", ErrDamaged, err)
	}
	return o, nil
}

func (o *opener) get(b []byte) error {
	_, err := io.ReadFull(o.r, b)
	o.sum.Write(b)
	return cutOff(err)
}

// Read implements io.Reader.
func (o *opener) Read(b []byte) (int, error) {
	if o.done || len(b) == 0 {
		return 0, io.EOF
	}
	if o.left == 0 {
		var size [4]byte
		if err := o.get(size[:]); err != nil {
			return 0, err
		}
		o.left = int(binary.BigEndian.Uint32(size[:]))
		if o.left > mostPiece {
			return 0, fmt.Errorf("%w: a piece of %d bytes", ErrDamaged, o.left)
		}
		if o.left == 0 {
			return 0, o.end()
		}
	}
	n, err := o.r.Read(b[:min(len(b), o.left)])
	o.sum.Write(b[:n])
	o.left -= n
	return n, cutOff(err)
}

// end checks the signature and returns io.EOF when it is right.
func (o *opener) end() error {
	sum := o.sum.Sum(nil)
	tail := make([]byte, sealSize)
	if err := o.get(tail); err != nil {
		return err
	}
	if _, err := o.r.ReadByte(); err == nil {
		return fmt.Errorf("%w: something follows its end", ErrDamaged)
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	key := ed25519.PublicKey(tail[:ed25519.PublicKeySize])
	if !ed25519.Verify(key, append([]byte(context1), sum...), tail[ed25519.PublicKeySize:]) {
		return fmt.Errorf("%w: its signature does not fit", ErrDamaged)
	}
	o.done, o.Signer = true, key
	return io.EOF
}

// Check reads a snapshot to its end and returns its header and who signed it. It needs no key: a copy can be checked wherever it
// lies. Errors: ErrDamaged, ErrNewer.
func Check(r io.Reader) (Header, Signer, error) {
	o, err := newOpener(r)
	if err != nil {
		return Header{}, "", err
	}
	if _, err := io.Copy(io.Discard, o); err != nil {
		return o.Header, "", err
	}
	return o.Header, signerOf(o.Signer), nil
}

// Signer names who made a snapshot, for people and for comparison: "SHA256:" and 16 bytes in hex.
type Signer string

func signerOf(key ed25519.PublicKey) Signer {
	sum := sha256.Sum256(key)
	return Signer(fmt.Sprintf("SHA256:%x", sum[:16]))
}

// claimed is who says to have signed the snapshot that ends with these bytes. Check tells whether it is true.
func claimed(end []byte) (Signer, error) {
	if len(end) < sealSize {
		return "", fmt.Errorf("%w: it is cut off", ErrDamaged)
	}
	return signerOf(end[len(end)-sealSize:][:ed25519.PublicKeySize]), nil
}

// must be made by one of these, if there are any.
func (s Signer) among(wanted []Signer) error {
	if len(wanted) == 0 {
		return nil
	}
	for _, w := range wanted {
		if strings.EqualFold(string(w), string(s)) {
			return nil
		}
	}
	return remedy.Wrap(fmt.Errorf("%w: signed by %s, not by %s", ErrSigner, s, wanted[0]), "use a snapshot of this site; if you trust this one all the same, name its signer with --signer %s", s)
}
