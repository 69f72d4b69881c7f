package podfreezer

import "k8s.io/apimachinery/pkg/types"

// Stopper is the part of Cgroups that Stop needs.
type Stopper interface {
	Freeze(pod types.UID) error
	Kill(pod types.UID) error
}

// Stop freezes the pods with these UIDs and then kills their processes, so that their clients reconnect at once. The
// pods stay frozen, which also holds whatever the kubelet starts in them.
func Stop(s Stopper, pods []string) error {
	for _, uid := range pods {
		if err := s.Freeze(types.UID(uid)); err != nil {
			return err
		}
		_ = s.Kill(types.UID(uid)) // a pod that survives is still frozen
	}
	return nil
}
