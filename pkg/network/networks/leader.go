package networks

import corev1 "k8s.io/api/core/v1"

// Lacks counts the networks whose virtual IPs a server could not hold.
func (f *Filter) Lacks(server *corev1.Node) (count int) {
	for _, n := range f.cfg.Settings().Accepted.Spec.Networks {
		if len(n.VirtualIPs) > 0 && !n.AttachedTo(server) {
			count++
		}
	}
	return count
}
