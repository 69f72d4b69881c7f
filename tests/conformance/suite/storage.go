package suite

import (
	"slices"
	"strings"
	"syscall"
)

// Storage reports whether the test belongs to the external storage suite.
func (t Test) Storage() bool { return strings.HasPrefix(string(t), "External Storage ") }

func (p Programs) includes(t Test) bool {
	if p.StorageDriver != "" {
		return t.Storage()
	}
	return t.Conformance()
}

func (p Programs) storageArguments() []string {
	if p.StorageDriver == "" {
		return nil
	}
	return []string{"-storage.testdriver=" + p.StorageDriver}
}

// exclusion says why a storage test cannot run in the lab and would not skip itself; "" for all other tests.
func (t Test) exclusion() string {
	switch {
	case !t.Storage():
		return ""
	case strings.Contains(string(t), "[Disruptive]"):
		return "stops the kubelet's systemd unit over SSH, and an atoll node has no such unit"
	case strings.Contains(string(t), "with any volume data source"):
		return "needs the images of upstream's example volume populator, which the lab does not build"
	case (strings.Contains(string(t), "edited while pod is using it") || strings.Contains(string(t), "created for ephemeral pvcs")) &&
		!mayGrowOnline():
		return "the kernel grows a mounted ext4 only with CAP_SYS_RESOURCE, which this machine does not grant"
	}
	return ""
}

// mayGrowOnline reports whether the lab's nodes, which descend from this process, can have CAP_SYS_RESOURCE.
func mayGrowOnline() bool {
	const capSysResource = 24
	granted, _, _ := syscall.Syscall(syscall.SYS_PRCTL, syscall.PR_CAPBSET_READ, capSysResource, 0)
	return granted == 1
}

// SkipExcluded records the tests that cannot run as skipped, with the reason, and returns the others.
func (r Results) SkipExcluded(tests []Test) []Test {
	return slices.DeleteFunc(slices.Clone(tests), func(t Test) bool {
		why := t.exclusion()
		if why != "" {
			r[t] = Result{Outcome: Skipped, Why: why}
		}
		return why != ""
	})
}
