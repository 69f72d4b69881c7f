package etcdapi

import (
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Marshal implements encoding.CodecV2. Lists get buffers of their own, because gRPC's pool clears a whole MiB for each
// response above 32 KiB, which takes as long as the encoding.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	list, _ := v.(*pb.RangeResponse)
	if chunk, ok := v.(*pb.RangeStreamResponse); ok {
		list = chunk.GetRangeResponse()
	}
	message, ok := v.(proto.Message)
	if !ok || len(list.GetKvs()) < 2 {
		return c.CodecV2.Marshal(v)
	}
	buf := c.lists.Get(0)
	encoded, err := proto.MarshalOptions{}.MarshalAppend(*buf, message)
	if err != nil {
		return nil, fmt.Errorf("encode a list: %w", err)
	}
	*buf = encoded
	return mem.BufferSlice{mem.NewBuffer(buf, c.lists)}, nil
}

// dirtyPool is a mem.BufferPool that does not clear its buffers.
type dirtyPool struct{ buffers sync.Pool }

func (p *dirtyPool) Get(length int) *[]byte {
	buf, ok := p.buffers.Get().(*[]byte)
	if !ok {
		buf = new([]byte)
	}
	*buf = slices.Grow((*buf)[:0], length)[:length]
	return buf
}

// Put drops a huge buffer, which small lists would otherwise keep alive.
func (p *dirtyPool) Put(buf *[]byte) {
	if cap(*buf) <= maxMessageBytes {
		p.buffers.Put(buf)
	}
}
