package replicator

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/store"
)

// transfer serves a view, an import or a scrub. Its result is the connection's last reply.
func (r *replicator) transfer(ctx context.Context, conn *control.Conn, request control.Request) error {
	importing := request.Operation == control.OpImport || request.Operation == control.OpResume
	r.mu.Lock()
	e, err := r.engineOf(request.Volume, importing)
	if err != nil {
		r.mu.Unlock()
		return err
	}
	r.transfers++
	e.importing = e.importing || importing
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.transfers--
		e.importing = e.importing && !importing
		r.notify()
	}()

	if request.Operation == control.OpImport {
		if err := e.Discard(0, e.Size()); err != nil {
			return fmt.Errorf("empty the volume: %w", err)
		}
	}
	if importing {
		return fill(conn, e)
	}
	if request.Operation == control.OpScrub {
		return whileConnected(ctx, conn, e.Scrub)
	}
	var view *store.View
	if err := whileConnected(ctx, conn, func(ctx context.Context) (err error) {
		view, err = e.Freeze(ctx)
		return err
	}); err != nil {
		return err
	}
	defer view.Close()
	return export(conn, view)
}

// whileConnected cancels work when the client, which sends nothing while it waits for a reply, closes the connection.
func whileConnected(ctx context.Context, conn *control.Conn, work func(context.Context) error) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		defer cancel()
		_ = raw.Read(func(fd uintptr) bool {
			_, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
			return err != unix.EAGAIN //nolint:errorlint // a bare errno
		})
	}()
	err = work(ctx)
	_ = conn.SetReadDeadline(time.Unix(1, 0))
	<-watched
	_ = conn.SetReadDeadline(time.Time{})
	return err
}

func export(conn *control.Conn, view *store.View) error {
	reply, data := control.Reply{SizeBytes: view.Size()}, []byte(nil)
	for {
		var request control.Request
		if err := conn.Send(reply, data); err != nil {
			return err
		}
		_, err := conn.Receive(&request)
		if err != nil {
			return err
		}
		if data, err = answer(view, request, data[:0]); err != nil {
			data = nil
		}
		reply = control.Reply{Error: control.NewError(err)}
	}
}

// answer appends to data what a request asks of a view.
func answer(view *store.View, request control.Request, data []byte) ([]byte, error) {
	offset, length := request.Offset, request.Length
	if offset < 0 || length < 0 || (offset|length)%store.BlockSize != 0 || offset > view.Size() || length > view.Size()-offset {
		return nil, fmt.Errorf("%d bytes at offset %d of %d: %w", length, offset, view.Size(), store.ErrRange)
	}
	switch {
	case request.Operation == control.OpRead && length <= control.MaxDataBytes:
		data = slices.Grow(data, int(length))[:length]
		_, err := view.ReadAt(data, offset)
		return data, err
	case request.Operation == control.OpChecksums && length/store.BlockSize*8 <= control.MaxDataBytes:
		for block, end := offset/store.BlockSize, (offset+length)/store.BlockSize; block < end; {
			sums, err := view.Checksums(block / store.RegionBlocks)
			if err != nil {
				return nil, err
			}
			sums = sums[block%store.RegionBlocks:]
			for _, sum := range sums[:min(int64(len(sums)), end-block)] {
				data = binary.LittleEndian.AppendUint64(data, sum)
				block++
			}
		}
		return data, nil
	}
	return nil, unknownOperation(request)
}

// fill ends at the first error, so that an import with a lost write cannot be committed.
func fill(conn *control.Conn, e *running) error {
	for {
		var request control.Request
		if err := conn.Send(control.Reply{SizeBytes: e.Size()}, nil); err != nil {
			return err
		}
		data, err := conn.Receive(&request)
		switch {
		case err != nil:
			return err
		case request.Operation == control.OpCommit:
			return e.Flush()
		case request.Operation != control.OpWrite:
			return unknownOperation(request)
		}
		if err := writeSparse(e, data, request.Offset); err != nil {
			return err
		}
	}
}

// writeSparse discards the blocks that hold only zeros, and writes the others.
func writeSparse(e *running, data []byte, offset int64) error {
	if length := int64(len(data)); offset < 0 || (offset|length)%store.BlockSize != 0 || offset > e.Size()-length {
		return fmt.Errorf("%d bytes at offset %d of %d: %w", length, offset, e.Size(), store.ErrRange)
	}
	zeroAt := func(at int) bool { return [store.BlockSize]byte(data[at:]) == [store.BlockSize]byte{} }
	for start, end := 0, 0; start < len(data); start = end {
		zero := zeroAt(start)
		for end += store.BlockSize; end < len(data) && zeroAt(end) == zero; {
			end += store.BlockSize
		}
		var err error
		if zero {
			err = e.Discard(offset+int64(start), int64(end-start))
		} else {
			_, err = e.WriteAt(data[start:end], offset+int64(start))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
