package media

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"

	"github.com/atollhq/atoll/internal/remedy"
)

const maxKeyBytes = 1 << 20

// armor matches RFC 9580, section 6.2: headers, an empty line, the data, and an optional checksum.
var armor = regexp.MustCompile(
	`-----BEGIN PGP PUBLIC KEY BLOCK-----\s*\n(?:.*: .*\n)*([\w+/\s]+=*)\s*(?:=[\w+/]{4}\s*)?-----END PGP PUBLIC KEY BLOCK-----`)

// ReadMirrorKey returns the OpenPGP public keys of a file in binary form, which debootstrap needs.
func ReadMirrorKey(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read --mirror-key: %w", err), "name a local file with the mirror's public key")
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, maxKeyBytes+1))
	if err == nil {
		data, err = publicKeys(data)
	}
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read %s: %w", name, err), "give the output of `gpg --export KEY`, with or without --armor")
	}
	return data, nil
}

// publicKeys checks only the packets' types, so that a secret key does not reach the stick. apt checks the rest.
func publicKeys(data []byte) ([]byte, error) {
	if len(data) > maxKeyBytes {
		return nil, errors.New("the file is larger than 1 MiB")
	}
	if blocks := armor.FindAllSubmatch(data, -1); blocks != nil {
		data = nil
		for _, block := range blocks {
			var err error
			if data, err = base64.StdEncoding.AppendDecode(data, bytes.Join(bytes.Fields(block[1]), nil)); err != nil {
				return nil, err
			}
		}
	}
	const secretKey, publicKey, secretSubkey = 5, 6, 7
	if kind, _ := nextPacket(data); kind != publicKey {
		return nil, errors.New("the file is not an OpenPGP public key")
	}
	for rest := data; len(rest) > 0; {
		var kind byte
		switch kind, rest = nextPacket(rest); kind {
		case 0:
			return nil, errors.New("the file has more than OpenPGP keys, or is truncated")
		case secretKey, secretSubkey:
			return nil, errors.New("the file also has a secret key")
		}
	}
	return data, nil
}

// nextPacket returns the type of the first packet (RFC 9580, section 4.2) and the bytes after that packet. The type is
// 0 if the packet is malformed or has no definite length, which keys always have.
func nextPacket(data []byte) (kind byte, rest []byte) {
	if len(data) < 2 || data[0]&0x80 == 0 {
		return 0, nil
	}
	var length uint64
	var lengthBytes int
	switch first := data[1]; {
	case data[0]&0x40 == 0 && data[0]&3 != 3: // the legacy format
		kind, lengthBytes, rest = data[0]>>2&0xf, 1<<(data[0]&3), data[1:]
	case data[0]&0x40 == 0, first >= 224 && first < 255:
		return 0, nil
	case first < 192:
		kind, lengthBytes, rest = data[0]&0x3f, 1, data[1:]
	case first < 224:
		kind, lengthBytes, rest, length = data[0]&0x3f, 1, data[2:], uint64(first-192)<<8+192
	default:
		kind, lengthBytes, rest = data[0]&0x3f, 4, data[2:]
	}
	if len(rest) < lengthBytes {
		return 0, nil
	}
	for i, b := range rest[:lengthBytes] {
		length += uint64(b) << (8 * (lengthBytes - 1 - i))
	}
	if rest = rest[lengthBytes:]; length > uint64(len(rest)) {
		return 0, nil
	}
	return kind, rest[length:]
}
