package kinefront

import (
	"bytes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// kine stores the API server's compaction key under another name, and renames that one in every response.
const (
	CompactKey       = "compact_rev_key"
	StoredCompactKey = "compact_rev_key_apiserver"
)

func ordinary(key []byte) bool {
	return len(key) > 0 && string(key) != CompactKey && string(key) != StoredCompactKey
}

func filtered(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// exactRange reports whether kine answers a read as etcd does.
func exactRange(r *pb.RangeRequest) bool {
	if !ordinary(r.Key) || r.Serializable || r.SortOrder != 0 || r.SortTarget != 0 || filtered(r) {
		return false
	}
	if len(r.RangeEnd) == 0 {
		return r.Limit <= 1 && !r.CountOnly
	}
	return string(r.Key) > StoredCompactKey || (string(r.RangeEnd) <= StoredCompactKey && string(r.RangeEnd) != "\x00")
}

// fit is how well kine handles a transaction. kine's own matchers look at the kinds of operations, and not at their
// keys, ranges or options.
type fit int

const (
	unfit fit = iota // kine refuses the transaction, or would write something else than etcd
	loose            // kine writes the same as etcd, but its response may differ
	exact
)

func fitOf(r *pb.TxnRequest) fit {
	if len(r.Compare) != 1 || len(r.Success) != 1 || len(r.Failure) > 1 {
		return unfit
	}
	c, then := r.Compare[0], r.Success[0]
	if len(c.GetKey()) == 0 || len(c.RangeEnd) > 0 || c.Result != pb.Compare_EQUAL {
		return unfit
	}
	elseGets := len(r.Failure) == 1 && gets(r.Failure[0], c.Key)
	if c.Target != pb.Compare_MOD {
		return looseIf(c.Target == pb.Compare_VERSION && string(c.Key) == CompactKey && puts(then, c.Key) && elseGets)
	}
	revision := c.GetModRevision()
	creates := revision == 0 && len(r.Failure) == 0 && puts(then, c.Key)
	changes := elseGets && (puts(then, c.Key) || (revision != 0 && deletes(then, c.Key)))
	switch {
	case !creates && !changes:
		return unfit
	case !ordinary(c.Key), then.GetRequestPut().GetPrevKv(), then.GetRequestDeleteRange().GetPrevKv():
		return looseIf(!creates || !then.GetRequestPut().PrevKv)
	case changes && (revision <= 0 || !plain(r.Failure[0].GetRequestRange())):
		return loose
	}
	return exact
}

func looseIf(fits bool) fit {
	if fits {
		return loose
	}
	return unfit
}

func plain(get *pb.RangeRequest) bool { return exactRange(get) && !get.KeysOnly && get.Revision == 0 }

func gets(op *pb.RequestOp, key []byte) bool {
	r := op.GetRequestRange()
	return r != nil && bytes.Equal(r.Key, key) && len(r.RangeEnd) == 0
}

func puts(op *pb.RequestOp, key []byte) bool {
	r := op.GetRequestPut()
	return r != nil && bytes.Equal(r.Key, key) && !r.IgnoreValue && !r.IgnoreLease
}

func deletes(op *pb.RequestOp, key []byte) bool {
	r := op.GetRequestDeleteRange()
	return r != nil && bytes.Equal(r.Key, key) && len(r.RangeEnd) == 0
}
