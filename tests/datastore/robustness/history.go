package robustness

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// mostOpen is how many writes without an answer, of kinds that nothing tells from one another afterwards, a history may have within openTogether to be
// decided within checkWithin: the checker must try them in every order. More of them come from a machine that is too busy.
const (
	mostOpen     = 14
	openTogether = 10 * time.Second
)

// open counts such writes where they are densest. Puts are told by their values, which are in the logs.
func open(reports []report.ClientReport) int {
	var calls []int64
	for _, r := range reports {
		for _, op := range r.KeyValue {
			request, answer := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
			if answer.Error != "" && !request.IsRead() && !unique(request) {
				calls = append(calls, op.Call)
			}
		}
	}
	slices.Sort(calls)
	most := 0
	for i, call := range calls {
		end, _ := slices.BinarySearch(calls, call+openTogether.Nanoseconds())
		most = max(most, end-i)
	}
	return most
}

func unique(request model.EtcdRequest) bool {
	if request.Type != model.Txn {
		return false
	}
	for _, op := range append(request.Txn.OperationsOnSuccess, request.Txn.OperationsOnFailure...) {
		if op.Type == model.DeleteOperation {
			return false
		}
	}
	return true
}

// settle takes failed writes out of a history that cannot have had an effect, as etcd's checks do with puts alone: those that are in no log, and compactions
// that were refused as being ahead. Each could double the states that the checker carries to the end. That makes the check no milder: if one has had an effect
// after all, nothing explains it any more. It returns the log without those compactions.
func settle(reports []report.ClientReport, persisted []model.EtcdRequest) []model.EtcdRequest {
	logged, ahead := unconfirmed(reports, persisted), map[string]bool{}
	for i, r := range reports {
		kept := r.KeyValue[:0]
		for _, op := range r.KeyValue {
			request, answer := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
			switch {
			case request.Type == model.Compact && answer.Error == rpctypes.ErrFutureRev.Error():
				ahead[text(request)] = true
			case answer.Error == "" || request.IsRead() || logged[text(request)] > 0:
				kept = append(kept, op)
			}
		}
		reports[i].KeyValue = kept
	}
	return slices.DeleteFunc(persisted, func(request model.EtcdRequest) bool { return ahead[text(request)] })
}

// version is one value of a key.
type version struct {
	key      string
	revision int64
}

// deletes tells which version a request deletes, if it does so as Kubernetes does: on the condition that it is the newest.
func deletes(request model.EtcdRequest) (version, bool) {
	txn := request.Txn
	if txn == nil || len(txn.Conditions) != 1 || len(txn.OperationsOnSuccess) != 1 || txn.OperationsOnSuccess[0].Type != model.DeleteOperation {
		return version{}, false
	}
	return version{txn.Conditions[0].Key, txn.Conditions[0].ExpectedRevision}, true
}

// deletion is what watches have seen of the end of a version.
type deletion struct {
	revision int64
	seen     time.Duration // first
}

func deletions(reports []report.ClientReport) map[version]deletion {
	all := map[version]deletion{}
	for _, r := range reports {
		for _, watch := range r.Watch {
			newest := map[string]int64{}
			for _, response := range watch.Responses {
				for _, e := range response.Events {
					v := version{e.Key, newest[e.Key]}
					newest[e.Key] = e.Revision
					if e.Type != model.DeleteOperation || v.revision == 0 { // written before this watch began
						continue
					}
					if known, ok := all[v]; !ok || response.Time < known.seen {
						all[v] = deletion{e.Revision, response.Time}
					}
				}
			}
		}
	}
	return all
}

// pinDeletes gives deletes without an answer the revision and the time at which a watch has seen them, as etcd's checks do with puts alone. Without that
// the eight that wait for a leader's stalled disk are tried in every order, for longer than checkWithin. It only takes possibilities from the checker. Of several
// requests to delete one version the first is taken for the one that did it: if any could have, that one could.
func pinDeletes(reports []report.ClientReport) {
	seen, first := deletions(reports), map[version]*porcupine.Operation{}
	for _, r := range reports {
		for i := range r.KeyValue {
			op := &r.KeyValue[i]
			v, ok := deletes(op.Input.(model.EtcdRequest))
			switch answer := op.Output.(model.MaybeEtcdResponse); {
			case !ok:
			case answer.Error != "" && (first[v] == nil || op.Call < first[v].Call):
				first[v] = op
			case answer.Txn != nil && !answer.Txn.Failure:
				delete(seen, v) // this one did it
			}
		}
	}
	for v, op := range first {
		if d, ok := seen[v]; ok && op.Call < d.seen.Nanoseconds() {
			// op.Return is when the client gave up, which says nothing of when the delete took effect.
			op.Output, op.Return = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: d.revision}, d.seen.Nanoseconds()
		}
	}
}

// withoutRepeats leaves a conditional put in a log only once. Kubernetes' compactor repeats one that was not answered, and its condition fails the second
// time. etcd's checks take all that is logged before the second for done when a watch has seen the first, and so make writes end before they begin.
func withoutRepeats(persisted []model.EtcdRequest) []model.EtcdRequest {
	var once []model.EtcdRequest
	seen := map[string]bool{}
	for _, request := range persisted {
		if !seen[text(request)] {
			once = append(once, request)
		}
		seen[text(request)] = unique(request) && len(request.Txn.Conditions) > 0
	}
	return once
}

// unconfirmed counts how much more often each request is in the log than it was confirmed.
func unconfirmed(reports []report.ClientReport, persisted []model.EtcdRequest) map[string]int {
	count := map[string]int{}
	for _, request := range persisted {
		count[text(request)]++
	}
	for _, r := range reports {
		for _, op := range r.KeyValue {
			if answer := op.Output.(model.MaybeEtcdResponse); answer.Error == "" && answer.ClientError == "" {
				count[text(op.Input.(model.EtcdRequest))]--
			}
		}
	}
	return count
}

// text is the same for equal requests.
func text(request model.EtcdRequest) string {
	data, _ := json.Marshal(request) // strings and numbers
	return string(data)
}

// save writes what the clients saw, in the form that etcd's report.LoadClientReports reads.
func save(dir string, reports []report.ClientReport) error {
	for _, r := range reports {
		client := filepath.Join(dir, fmt.Sprintf("client-%d", r.ClientID))
		if err := os.MkdirAll(client, 0o700); err != nil {
			return err
		}
		if err := lines(filepath.Join(client, "watch.json"), r.Watch); err != nil {
			return err
		}
		if err := lines(filepath.Join(client, "operations.json"), r.KeyValue); err != nil {
			return err
		}
	}
	return nil
}

func lines[T any](path string, values []T) error {
	if len(values) == 0 {
		return nil
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	encoder := json.NewEncoder(file)
	for _, v := range values {
		if err := encoder.Encode(v); err != nil {
			return err
		}
	}
	return file.Sync()
}

// leastAnswered is how many answers a history must have to say something.
const leastAnswered = 200

func answered(reports []report.ClientReport) int {
	count := 0
	for _, r := range reports {
		for _, op := range r.KeyValue {
			if op.Output.(model.MaybeEtcdResponse).Error == "" {
				count++
			}
		}
	}
	return count
}
