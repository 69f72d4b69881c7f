package robustness

import (
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// dropOvertaken removes the unanswered updates that the log has behind another write to the same version of their key.
// Their condition has failed, so no watch dates them, and the checker would try them in every order. The check gets no
// milder: if one of them had an effect after all, nothing explains that effect.
func dropOvertaken(reports []report.ClientReport, persisted []model.EtcdRequest) {
	first := map[version]string{}
	for _, request := range persisted {
		if v, ok := replaces(request); ok && first[v] == "" {
			first[v] = text(request)
		}
	}
	for i, r := range reports {
		reports[i].KeyValue = slices.DeleteFunc(r.KeyValue, func(op porcupine.Operation) bool {
			request, _ := op.Input.(model.EtcdRequest)
			answer, _ := op.Output.(model.MaybeEtcdResponse)
			v, ok := replaces(request)
			return ok && answer.Error != "" && first[v] != "" && first[v] != text(request)
		})
	}
}

// replaces returns the version that a request updates or deletes, if the request writes nothing else.
func replaces(request model.EtcdRequest) (version, bool) {
	txn := request.Txn
	writes := func(op model.EtcdOperation) bool { return op.Type != model.RangeOperation }
	if txn == nil || len(txn.Conditions) != 1 || len(txn.OperationsOnSuccess) != 1 || slices.ContainsFunc(txn.OperationsOnFailure, writes) {
		return version{}, false
	}
	c, op := txn.Conditions[0], txn.OperationsOnSuccess[0]
	return version{c.Key, c.ExpectedRevision}, c.ExpectedRevision > 0 && (op.Put.Key == c.Key || op.Delete.Key == c.Key)
}
