package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// codec is gRPC's own, with a limit on the depth of transactions.
type codec struct {
	encoding.CodecV2
	lists *dirtyPool
}

func newCodec() codec { return codec{encoding.GetCodecV2(proto.Name), &dirtyPool{}} }

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if _, ok := v.(*pb.TxnRequest); !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free() // the message has copies of what it needs
	if !txnShallow(buf.ReadOnlyData(), maxTxnOps) {
		return rpctypes.ErrGRPCTooManyOps
	}
	return c.CodecV2.Unmarshal(mem.BufferSlice{buf}, v)
}

// Numbers of the fields by which a TxnRequest contains others.
const (
	txnSuccess, txnFailure protowire.Number = 2, 3
	opTxn                  protowire.Number = 4
)

// txnShallow tells whether an encoded TxnRequest has at most depth levels of transactions within transactions. The generated decoder
// calls itself for each: a request of 1.5 MiB could make it use a stack of hundreds of MiB. Each level counts as an operation, so that
// checkTxn would refuse what is refused here. What cannot be decoded is left to the decoder's error.
func txnShallow(txn []byte, depth int) bool {
	for len(txn) > 0 {
		number, op, rest := field(txn)
		txn = rest
		if number != txnSuccess && number != txnFailure {
			continue
		}
		for len(op) > 0 {
			number, inner, rest := field(op)
			op = rest
			if number == opTxn && (depth == 0 || !txnShallow(inner, depth-1)) {
				return false
			}
		}
	}
	return true
}

// field takes the first field off an encoded message; value is nil if it is not of a kind that has a length.
func field(message []byte) (number protowire.Number, value, rest []byte) {
	number, kind, n := protowire.ConsumeTag(message)
	if n < 0 {
		return 0, nil, nil
	}
	message = message[n:]
	if kind == protowire.BytesType {
		value, n = protowire.ConsumeBytes(message)
	} else {
		n = protowire.ConsumeFieldValue(number, kind, message)
	}
	if n < 0 {
		return 0, nil, nil
	}
	return number, value, message[n:]
}
