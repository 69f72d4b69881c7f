package robustness

import (
	"fmt"
	"slices"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// Lies are what a history can be spoiled with, each with what the check then says. They are what broken stores do: a checker that lets one
// pass proves nothing.
func Lies() map[string]string {
	return map[string]string{
		"stale read":    "linearization: Failure", // a read answers what was overwritten before it began
		"lost write":    "linearization: Failure", // a confirmed write has the revision of the one before
		"dropped event": "broke Reliable",
		"doubled event": "watch: Failure", // broke Unique, or Ordered when the answer has several events
		"swapped order": "broke Ordered",
	}
}

// spoil makes one lie in the middle of a true history.
func spoil(lie string, reports []report.ClientReport) error {
	done := false
	switch lie {
	case "stale read":
		done = staleRead(reports)
	case "lost write":
		done = lostWrite(reports)
	case "dropped event":
		done = inWatch(reports, func(a, b model.WatchResponse) []model.WatchResponse { return []model.WatchResponse{b} })
	case "doubled event":
		done = inWatch(reports, func(a, b model.WatchResponse) []model.WatchResponse { return []model.WatchResponse{a, a, b} })
	case "swapped order":
		done = inWatch(reports, func(a, b model.WatchResponse) []model.WatchResponse { return []model.WatchResponse{b, a} })
	}
	if !done {
		return fmt.Errorf("%w: it has no place for a %s", ErrUndecided, lie)
	}
	return nil
}

// staleRead lets the last read of a key answer with an earlier version, which another read has seen, of the key.
func staleRead(reports []report.ClientReport) bool {
	first := map[string]model.KeyValue{}
	for _, r := range reports {
		for _, op := range r.KeyValue {
			request, answer := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
			if request.Type != model.Range || request.Range.Revision != 0 || answer.Error != "" || answer.Range == nil {
				continue
			}
			for i, kv := range answer.Range.KVs {
				seen, known := first[kv.Key]
				if !known || kv.ModRevision < seen.ModRevision {
					first[kv.Key] = kv
				} else if kv.ModRevision > seen.ModRevision+20 { // long overwritten
					answer.Range.KVs = slices.Clone(answer.Range.KVs)
					answer.Range.KVs[i] = seen
					return true
				}
			}
		}
	}
	return false
}

func lostWrite(reports []report.ClientReport) bool {
	for _, r := range reports {
		for i, op := range slices.Backward(r.KeyValue) {
			request, answer := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
			if request.Type != model.Txn || request.IsRead() || answer.Error != "" || answer.Txn == nil || answer.Txn.Failure || answer.Revision < 20 || i > len(r.KeyValue)-5 {
				continue
			}
			answer.Revision--
			r.KeyValue[i].Output = answer
			return true
		}
	}
	return false
}

// inWatch replaces two answers of a watch that follow each other, with events of one key or prefix, by others.
func inWatch(reports []report.ClientReport, change func(a, b model.WatchResponse) []model.WatchResponse) bool {
	for _, r := range reports {
		for w, op := range r.Watch {
			for i := len(op.Responses) / 2; i+2 < len(op.Responses); i++ {
				a, b := op.Responses[i], op.Responses[i+1]
				if len(a.Events) == 0 || len(b.Events) == 0 || a.Events[0].Revision >= b.Events[0].Revision {
					continue
				}
				r.Watch[w].Responses = slices.Concat(op.Responses[:i], change(a, b), op.Responses[i+2:])
				return true
			}
		}
	}
	return false
}
