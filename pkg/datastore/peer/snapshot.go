package peer

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
)

// chunkWithin bounds the time for one piece of a snapshot, and takeWithin for what the receiver does with the whole.
const (
	chunkWithin = 20 * time.Second
	takeWithin  = 2 * time.Minute
)

// SendSnapshot sends a message with the snapshot file that belongs to it, in the background. done is called once the file is no
// longer needed; the group is told how it ended.
func (t *Transport) SendSnapshot(m raftpb.Message, path string, done func()) {
	t.mu.Lock()
	ctx, r, ended := t.running, t.peers[m.GetTo()], t.ended
	if ctx != nil && r != nil && !ended {
		t.wg.Go(func() {
			defer done()
			err := t.sendSnapshot(ctx, r, m, path)
			if err != nil {
				t.log.Warn("snapshot not delivered, it is tried again", "peer", formatID(m.GetTo()), "err", err)
			}
			t.handler.ReportSnapshot(m.GetTo(), err == nil)
		})
		t.mu.Unlock()
		return
	}
	t.mu.Unlock()
	done()
	t.handler.ReportSnapshot(m.GetTo(), false)
}

func (t *Transport) sendSnapshot(ctx context.Context, r *remote, m raftpb.Message, path string) error {
	start := time.Now()
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	conn, err := t.dial(ctx, r.target(), magicSnapshot)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	w := bufio.NewWriterSize(conn, 64<<10)
	if _, err := writeMessage(w, &m, nil); err != nil {
		return err
	}
	size, err := sendFile(conn, w, file)
	if err != nil {
		return err
	}
	_ = conn.SetDeadline(time.Now().Add(takeWithin))
	if err := readAnswer(conn); err != nil {
		return err
	}
	t.log.Info("snapshot delivered", "peer", formatID(m.GetTo()), "index", m.Snapshot.Metadata.GetIndex(), "bytes", size, "took", time.Since(start).Round(time.Millisecond))
	return nil
}

// sendFile writes a file in chunks with its hash at the end.
func sendFile(conn deadliner, w *bufio.Writer, file io.Reader) (size int64, err error) {
	sum := sha256.New()
	chunk := make([]byte, maxChunk)
	for {
		n, err := io.ReadFull(file, chunk)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return size, err
		}
		_ = conn.SetDeadline(time.Now().Add(chunkWithin))
		if err := binary.Write(w, binary.BigEndian, uint32(n)); err != nil {
			return size, err
		}
		if n == 0 {
			break
		}
		sum.Write(chunk[:n])
		size += int64(n)
		if _, err := w.Write(chunk[:n]); err != nil {
			return size, err
		}
	}
	if _, err := w.Write(sum.Sum(nil)); err != nil {
		return size, err
	}
	return size, w.Flush()
}

// receiveSnapshot takes a snapshot in and answers once the group has it.
func (t *Transport) receiveSnapshot(ctx context.Context, conn net.Conn, r io.Reader, g greeting) {
	answer := Accepted
	if err := t.takeSnapshot(ctx, conn, r, g); err != nil {
		t.log.Warn("snapshot not taken", "peer", formatID(g.from), "err", err)
		answer = Failed
	}
	_ = conn.SetDeadline(time.Now().Add(greetWithin))
	_, _ = conn.Write([]byte{byte(answer)})
}

func (t *Transport) takeSnapshot(ctx context.Context, conn net.Conn, r io.Reader, g greeting) error {
	_ = conn.SetDeadline(time.Now().Add(chunkWithin))
	m, _, err := readMessage(r, nil)
	if err != nil {
		return err
	}
	if m.GetType() != raftpb.MsgSnap || m.GetFrom() != g.from || m.Snapshot == nil {
		return fmt.Errorf("a message of type %s instead of a snapshot", m.GetType())
	}
	if err := os.MkdirAll(t.cfg.Dir, 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(t.cfg.Dir, IncomingPrefix+"*")
	if err != nil {
		return err
	}
	path := file.Name()
	kept := false
	defer func() {
		_ = file.Close()
		if !kept {
			_ = os.Remove(path)
		}
	}()
	body := &chunkReader{conn: conn, r: r, sum: sha256.New(), room: t.leaves}
	if err := store(file, body); err != nil {
		return fmt.Errorf("receive snapshot: %w", err)
	}
	if err := errors.Join(file.Sync(), file.Close(), syncFolder(filepath.Dir(path))); err != nil {
		return fmt.Errorf("store snapshot: %w", err)
	}
	kept = true // from here on it is the group's
	return t.handler.ReceiveSnapshot(ctx, m, path)
}

// store has the disk write what has come while more comes, so that the sync at the end has little left to wait for.
func store(file *os.File, body io.Reader) error {
	const piece = 4 << 20
	for at := int64(0); ; at += piece {
		if n, err := io.Copy(file, io.LimitReader(body, piece)); err != nil || n < piece {
			return err
		}
		_ = unix.SyncFileRange(int(file.Fd()), at, piece, unix.SYNC_FILE_RANGE_WRITE) // the sync reports what fails
	}
}

// leaves returns an error if the disk has no room for so many bytes and Config.LeaveFree.
func (t *Transport) leaves(size int) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(t.cfg.Dir, &disk); err != nil {
		return fmt.Errorf("look at the disk: %w", err)
	}
	if free := int64(disk.Bavail) * disk.Bsize; free < int64(size)+t.cfg.LeaveFree { //nolint:gosec // no disk is that large
		return fmt.Errorf("%d MiB of the disk are free, and %d MiB have to stay so: %w", free>>20, t.cfg.LeaveFree>>20, unix.ENOSPC)
	}
	return nil
}

// IncomingPrefix begins the names of snapshot files on their way in. What a crash left of them may be removed at start.
const IncomingPrefix = "incoming-"

func syncFolder(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// chunkReader reads the bytes of a snapshot, and at their end compares the hash.
type chunkReader struct {
	conn  deadliner
	r     io.Reader
	sum   hash.Hash
	room  func(size int) error // asked before each chunk
	left  int                  // of the present chunk
	total int64
	done  bool
}

func (c *chunkReader) Read(b []byte) (int, error) {
	if c.done {
		return 0, io.EOF
	}
	if c.left == 0 {
		if err := c.next(); err != nil {
			return 0, err
		}
		if c.done {
			return 0, io.EOF
		}
	}
	n, err := c.r.Read(b[:min(len(b), c.left)])
	c.left -= n
	c.sum.Write(b[:n])
	if err != nil {
		return n, unexpected(err)
	}
	return n, nil
}

// next reads the head of a chunk, or the end.
func (c *chunkReader) next() error {
	_ = c.conn.SetDeadline(time.Now().Add(chunkWithin))
	var head [4]byte
	if _, err := io.ReadFull(c.r, head[:]); err != nil {
		return unexpected(err)
	}
	size := int(binary.BigEndian.Uint32(head[:]))
	if size > maxChunk || c.total+int64(size) > MaxSnapshot {
		return fmt.Errorf("chunk of %d bytes after %d: %w", size, c.total, errTooLarge)
	}
	c.left, c.total = size, c.total+int64(size)
	if size > 0 {
		return c.room(size)
	}
	var want [sha256.Size]byte
	if _, err := io.ReadFull(c.r, want[:]); err != nil {
		return unexpected(err)
	}
	if !bytes.Equal(want[:], c.sum.Sum(nil)) {
		return errors.New("the snapshot was damaged on its way: its SHA-256 differs")
	}
	c.done = true
	return nil
}

// deadliner is what of a connection these need beside reading and writing.
type deadliner interface{ SetDeadline(t time.Time) error }
