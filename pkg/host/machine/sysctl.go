package machine

import (
	"os"
	"strings"
)

// SYNTimeoutFile holds the seconds for which conntrack remembers a connection that nobody has answered.
const SYNTimeoutFile = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_syn_sent"

// ShortenSYNTimeout replaces the kernel's default in file, and keeps a value that an administrator has set.
//
// kube-proxy leaves the TCP entries of a pod that has gone. While a database fails over, its clients leave many that
// point to the dead node, and a later connection that reuses one of those source ports would be sent there too.
func ShortenSYNTimeout(file string) error { return replaceDefault(file, "120", "10") }

// InotifyInstancesFile holds how many inotify instances each user may have.
const InotifyInstancesFile = "/proc/sys/fs/inotify/max_user_instances"

// RaiseInotifyInstances replaces the kernel's default in file, and keeps a value that an administrator has set.
//
// The shims and all containers that run as root share one limit, and the next app fails with "too many open files".
func RaiseInotifyInstances(file string) error { return replaceDefault(file, "128", "8192") }

func replaceDefault(file, kernelDefault, value string) error {
	now, err := os.ReadFile(file)
	if err != nil || strings.TrimSpace(string(now)) != kernelDefault {
		return err
	}
	return os.WriteFile(file, []byte(value), 0)
}
