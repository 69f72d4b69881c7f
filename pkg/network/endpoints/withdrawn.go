package endpoints

import (
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
)

// restoreDNS makes the DNS endpoints of running nodes ready if no other is left. A node withdraws its endpoint when atoll
// stops, and cannot publish it again without quorum.
func restoreDNS(corrected []*discoveryv1.EndpointSlice, o observation) {
	var running []int
	for i, slice := range corrected {
		if !servedByAtoll(slice) || isAPI(slice) {
			continue
		}
		if slices.ContainsFunc(slice.Endpoints, endpointReady) {
			return
		}
		if slice.Labels[discoveryv1.LabelManagedBy] != "atoll" || len(slice.Endpoints) != 1 {
			continue
		}
		if node := o[nodeOf(slice.Endpoints[0], nil)]; node.report != nil && !node.stopped {
			running = append(running, i)
		}
	}
	for _, i := range running {
		corrected[i] = corrected[i].DeepCopy()
		corrected[i].Endpoints[0].Conditions = discoveryv1.EndpointConditions{Ready: new(true)}
	}
}
