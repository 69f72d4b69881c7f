package compose

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	psa "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

func (t *translator) security(s *service) {
	// Docker filters system calls by default, and Kubernetes only on request.
	c := &corev1.SecurityContext{SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}}
	s.main.SecurityContext, s.pod.SecurityContext = c, &corev1.PodSecurityContext{}
	t.user(s)
	t.hostNamespaces(s)
	t.devices(s)
	if s.ReadOnly {
		c.ReadOnlyRootFilesystem = new(true)
	}
	if s.Privileged {
		c.Privileged, c.SeccompProfile = new(true), nil
		t.needPrivilege(s.key("privileged"), "a privileged container", "remove the key")
	}
	c.Capabilities = &corev1.Capabilities{Add: capabilities(s.CapAdd), Drop: capabilities(s.CapDrop)}
	if !baseline(corev1.PodSpec{Containers: []corev1.Container{{SecurityContext: &corev1.SecurityContext{Capabilities: c.Capabilities}}}}) {
		t.needPrivilege(s.key("cap_add"), "adding "+strings.Join(s.CapAdd, ", "), "remove the key")
	}
	for _, option := range s.SecurityOpt {
		switch strings.Replace(option, "=", ":", 1) {
		case "no-new-privileges", "no-new-privileges:true":
			if c.AllowPrivilegeEscalation = new(false); s.Privileged {
				t.refuse(s.key("security_opt"), "Kubernetes rejects "+option+" in a privileged container", "remove the option")
			}
		case "no-new-privileges:false":
		case "seccomp:unconfined":
			c.SeccompProfile = &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeUnconfined}
			t.needPrivilege(s.key("security_opt"), option, "remove the option")
		default:
			t.refuse(s.key("security_opt"), option+" cannot be translated", "remove the option, import, and edit the container's securityContext")
		}
	}
	for _, name := range sortedKeys(s.Sysctls) {
		sysctl := []corev1.Sysctl{{Name: name, Value: s.Sysctls[name]}}
		if !baseline(corev1.PodSpec{SecurityContext: &corev1.PodSecurityContext{Sysctls: sysctl}}) {
			t.refuse(s.key("sysctls"), "the kubelet rejects pods that set "+name, "remove that sysctl")
		}
		s.pod.SecurityContext.Sysctls = append(s.pod.SecurityContext.Sysctls, sysctl...)
	}
}

func capabilities(names []string) (all []corev1.Capability) {
	for _, name := range names {
		all = append(all, corev1.Capability(strings.TrimPrefix(strings.ToUpper(name), "CAP_")))
	}
	return all
}

// baseline reports whether a site's default Pod Security level admits a pod.
func baseline(pod corev1.PodSpec) bool {
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	level := psa.LevelVersion{Level: psa.LevelBaseline, Version: psa.LatestVersion()}
	return err == nil && policy.AggregateCheckResults(evaluator.EvaluatePod(level, &metav1.ObjectMeta{}, &pod)).Allowed
}

// needPrivilege lifts Pod Security for the whole namespace, which the user has to ask for.
func (t *translator) needPrivilege(at []string, what, otherwise string) {
	t.privileged = true
	if t.AllowPrivileged {
		t.note(at, keyName(at), "the namespace gets the Pod Security level privileged")
	} else {
		t.refuse(at, "Pod Security forbids "+what, otherwise+", or pass --allow-privileged")
	}
}

func (t *translator) hostNamespaces(s *service) {
	for _, n := range []struct {
		key, value string
		shared     *bool
	}{{"network_mode", s.NetworkMode, &s.pod.HostNetwork}, {"pid", s.Pid, &s.pod.HostPID}, {"ipc", s.Ipc, &s.pod.HostIPC}} {
		if n.value == "host" {
			*n.shared = true
			t.needPrivilege(s.key(n.key), "sharing the node's namespace", "remove the key")
		} else if n.value != "" {
			t.refuse(s.key(n.key), n.value+" cannot be translated", "remove the key; containers that share a namespace belong in one pod")
		}
	}
	if s.pod.HostNetwork {
		s.pod.DNSPolicy = corev1.DNSClusterFirstWithHostNet
		t.note(s.key("network_mode"), s.Name, "listens only on the node where its pod runs, and not on the virtual IP")
	}
}

func (t *translator) user(s *service) {
	id := func(key, text string) *int64 {
		n, err := strconv.ParseUint(text, 10, 31)
		if err != nil && text != "root" {
			try := "write the ID that the name has in the image"
			if key == "user" {
				try = "pass --user " + s.Name + "=UID:GID with the numbers that `id` prints in the container"
			}
			t.refuse(s.key(key), fmt.Sprintf("Kubernetes takes a number, and not the name %q", text), try)
		}
		return new(int64(n))
	}
	user, group, _ := strings.Cut(cmp.Or(t.Users[s.Name], s.User), ":")
	if user != "" {
		s.main.SecurityContext.RunAsUser = id("user", user)
	}
	if group != "" {
		s.main.SecurityContext.RunAsGroup = id("user", group)
	}
	for _, group := range s.GroupAdd {
		s.pod.SecurityContext.SupplementalGroups = append(s.pod.SecurityContext.SupplementalGroups, *id("group_add", group))
	}
}

const claimDevice = "remove the key, import, and claim the device as docs/site/usb-devices.md describes"

// devices accepts what a privileged container has anyway: the node's devices under their own names.
func (t *translator) devices(s *service) {
	for _, d := range s.Devices {
		if s.Privileged && strings.HasPrefix(d.Source, "/dev/") && cmp.Or(d.Target, d.Source) == d.Source {
			t.note(s.key("devices"), s.Name, "sees the devices of whichever node runs the pod, without udev's links; docs/site/usb-devices.md makes a pod follow a device")
		} else {
			t.refuse(s.key("devices"), "cannot be translated", claimDevice)
		}
	}
}
