package node

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/kube/controllers"
	"github.com/atollhq/atoll/pkg/kube/failover"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/kube/proxy"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
	"github.com/atollhq/atoll/pkg/pki"
)

// Arguments of the upstream components: pure functions of the configuration. Loopback addresses for everything that only this node
// asks; certificates are files that their readers watch.

// ownGates are the feature gates that all components of this process share. The kubelet's records of who may use a pulled image are not synced to the disk:
// after a power cut they are empty, and a container whose image is there would wait for the line to the registry.
const ownGates = "KubeletEnsureSecretPulledImages=false"

func apiServerArgs(cfg config.Config, p layout.Paths, addr netip.Addr, etcd string) process.Args {
	a := process.Args{
		"advertise-address":                  cfg.AdvertisedAddress(addr).String(),
		"allow-privileged":                   "true", // Pod Security decides about pods, not this switch
		"anonymous-auth":                     "true", // health checks; RBAC gives nothing else to anonymous
		"api-audiences":                      "https://kubernetes.default.svc." + cfg.ClusterDomain + ",atoll",
		"authorization-mode":                 "Node,RBAC",
		"enable-admission-plugins":           "NodeRestriction",
		"admission-control-config-file":      p.Admission,
		"enable-bootstrap-token-auth":        "false", // join tokens are the supervisor's business
		"etcd-servers":                       etcd,
		"service-cluster-ip-range":           cfg.ServiceCIDR.String(),
		"service-node-port-range":            cfg.NodePortRange.String(),
		"tls-cert-file":                      p.APIServer,
		"tls-private-key-file":               p.APIServer,
		"tls-min-version":                    "VersionTLS12",
		"client-ca-file":                     p.ClientCA.Cert,
		"kubelet-certificate-authority":      p.KubeletCA.Cert,
		"kubelet-client-certificate":         p.APIServerKubeletClient,
		"kubelet-client-key":                 p.APIServerKubeletClient,
		"kubelet-preferred-address-types":    "InternalIP,Hostname",
		"proxy-client-cert-file":             p.FrontProxyClient,
		"proxy-client-key-file":              p.FrontProxyClient,
		"requestheader-client-ca-file":       p.RequestHeaderCA.Cert,
		"requestheader-allowed-names":        pki.UserFrontProxy,
		"requestheader-extra-headers-prefix": "X-Remote-Extra-",
		"requestheader-group-headers":        "X-Remote-Group",
		"requestheader-username-headers":     "X-Remote-User",
		"service-account-issuer":             "https://kubernetes.default.svc." + cfg.ClusterDomain,
		"service-account-key-file":           p.ServiceAccountKey,
		"service-account-signing-key-file":   p.ServiceAccountKey,
		"profiling":                          strconv.FormatBool(cfg.EnablePprof),
		"feature-gates":                      ownGates,
		// Watches of the components in this process end with it; there is nobody to wait for.
		"shutdown-watch-termination-grace-period": "1s",
	}
	maps.Copy(a, failover.Upstream().APIServer)
	if strings.HasPrefix(etcd, "http") { // an etcd of somebody else's
		for name, file := range map[string]string{"etcd-cafile": cfg.DatastoreCAFile, "etcd-certfile": cfg.DatastoreCertFile, "etcd-keyfile": cfg.DatastoreKeyFile} {
			if file != "" {
				a[name] = file
			}
		}
	}
	if cfg.SecretsEncryption {
		a["encryption-provider-config"] = p.EncryptionConfig
	}
	if cfg.Audit {
		a["audit-policy-file"] = p.AuditPolicy
		if cfg.AuditPolicyFile != "" {
			a["audit-policy-file"] = cfg.AuditPolicyFile
		}
		a["audit-log-path"] = p.AuditLog
		a["audit-log-maxsize"], a["audit-log-maxbackup"], a["audit-log-maxage"] = "16", "2", "30" // MB, files, days
		a["audit-log-mode"] = "batch"                                                             // one write for many events: flash wears
	}
	return a
}

func controllerManagerArgs(cfg config.Config, p layout.Paths) process.Args {
	a := process.Args{
		"kubeconfig":                       p.ControllerManagerKubeconfig,
		"authentication-kubeconfig":        p.ControllerManagerKubeconfig,
		"authorization-kubeconfig":         p.ControllerManagerKubeconfig,
		"bind-address":                     "127.0.0.1",
		"tls-cert-file":                    p.Local,
		"tls-private-key-file":             p.Local,
		"client-ca-file":                   p.ClientCA.Cert,
		"requestheader-client-ca-file":     p.RequestHeaderCA.Cert,
		"leader-elect":                     "false", // ours is around it: package election
		"allocate-node-cidrs":              "true",
		"cluster-cidr":                     cfg.ClusterCIDR.String(),
		"service-cluster-ip-range":         cfg.ServiceCIDR.String(),
		"configure-cloud-routes":           "false",
		"root-ca-file":                     p.ServerCA.Cert,
		"service-account-private-key-file": p.ServiceAccountKey,
		"cluster-signing-cert-file":        p.ClientCA.Cert,
		"cluster-signing-key-file":         p.ClientCA.Key,
		"use-service-account-credentials":  "true",
		"flex-volume-plugin-dir":           p.VolumePlugins,
		"profiling":                        strconv.FormatBool(cfg.EnablePprof),
		// Each controller makes a service account and a token before it works: at upstream's 20 requests a second, the first pod of
		// a new site would wait six seconds for that.
		"kube-api-qps":   "200",
		"kube-api-burst": "400",
		// When another server leads, these controllers end, and after this long the process, which then starts anew. Upstream's 10 s were too
		// short for the garbage collector of a busy site, with a hundred pods to delete. Meanwhile it changes nothing that the new leader has.
		"controller-shutdown-timeout": "1m",
		// Pods that have ended, as each clean shutdown leaves some, keep their logs on the disk. Upstream has 12500 of them stay.
		"terminated-pod-gc-threshold": "100",
	}
	maps.Copy(a, failover.Upstream().ControllerManager)
	return a
}

func schedulerArgs(cfg config.Config, p layout.Paths) process.Args {
	return process.Args{
		"kubeconfig":                   p.SchedulerKubeconfig,
		"authentication-kubeconfig":    p.SchedulerKubeconfig,
		"authorization-kubeconfig":     p.SchedulerKubeconfig,
		"bind-address":                 "127.0.0.1",
		"tls-cert-file":                p.Local,
		"tls-private-key-file":         p.Local,
		"client-ca-file":               p.ClientCA.Cert,
		"requestheader-client-ca-file": p.RequestHeaderCA.Cert,
		"leader-elect":                 "false",
		"profiling":                    strconv.FormatBool(cfg.EnablePprof),
	}
}

func kubeletArgs(cfg config.Config, p layout.Paths, addr netip.Addr) process.Args {
	a := process.Args{
		"kubeconfig":        p.KubeletKubeconfig,
		"hostname-override": cfg.NodeName,
		"node-ip":           addr.String(),
		"root-dir":          KubeletDir,
		"cert-dir":          p.AgentTLS,
	}
	if labels := nodeLabels(cfg); labels != "" {
		a["node-labels"] = labels
	}
	if len(cfg.NodeTaints) > 0 {
		taints := make([]string, len(cfg.NodeTaints))
		for i, t := range cfg.NodeTaints {
			taints[i] = t.String()
		}
		a["register-with-taints"] = strings.Join(taints, ",")
	}
	return a
}

func nodeLabels(cfg config.Config) string {
	var labels []string
	for k, v := range cfg.NodeLabels {
		labels = append(labels, k+"="+v)
	}
	return strings.Join(labels, ",")
}

const proxyHealthz = "127.0.0.1:10256"

func proxyArgs(cfg config.Config, p layout.Paths, addr netip.Addr) process.Args {
	return process.Args{
		"kubeconfig":        p.KubeProxyKubeconfig,
		"hostname-override": cfg.NodeName,
		"proxy-mode":        "nftables",
		"cluster-cidr":      cfg.ClusterCIDR.String(), // not NodeCIDR: with that, kube-proxy ends the process when the range changes
		// Where NodePorts answer; nothing is bound to it. From the node object it would read the address of before, and keep that.
		"bind-address":         addr.String(),
		"healthz-bind-address": proxyHealthz,
		"metrics-bind-address": "127.0.0.1:10249",
		"oom-score-adj":        "0",
		// The kernel sizes its table by memory. In a network namespace other than the first the setting cannot be written, and
		// kube-proxy would give up.
		"conntrack-max-per-core": "0",
		"conntrack-min":          "0",
	}
}

// apiServerUserArgs are the owner's further flags for kube-apiserver. The components of a server share their feature gates, and it is the one that sets
// them, before the others are there: those that were meant for others are its own too.
func apiServerUserArgs(cfg config.Config) []string {
	var args []string
	for _, arg := range slices.Concat(cfg.ControllerManagerArgs, cfg.SchedulerArgs, cfg.KubeletArgs, cfg.KubeProxyArgs) {
		if name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "="); name == "feature-gates" {
			args = append(args, arg)
		}
	}
	return append(args, cfg.APIServerArgs...)
}

// CheckArguments returns what upstream's components would refuse of the further flags that the owner of this node gave for them.
func CheckArguments(l *config.Loaded) error {
	var errs []error
	for _, list := range []struct {
		setting string
		args    []string
		check   func([]string) error
	}{
		{"kube-apiserver-arg", l.Config.APIServerArgs, apiserver.Check},
		{"kube-controller-manager-arg", l.Config.ControllerManagerArgs, controllers.CheckManager},
		{"kube-scheduler-arg", l.Config.SchedulerArgs, controllers.CheckScheduler},
		{"kubelet-arg", l.Config.KubeletArgs, kubelet.Check},
		{"kube-proxy-arg", l.Config.KubeProxyArgs, proxy.Check},
	} {
		if len(list.args) > 0 {
			errs = append(errs, l.Blame(list.setting, list.check(list.args)))
		}
	}
	return errors.Join(errs...)
}

// Arguments returns the arguments of upstream's components on a server with these settings, by component. The benchmark runs the
// same components with the same arguments as separate processes.
func Arguments(cfg config.Config, addr netip.Addr, etcd string) map[string]process.Args {
	p := layout.New(cfg.DataDir)
	return map[string]process.Args{
		"kube-apiserver":          apiServerArgs(cfg, p, addr, etcd),
		"kube-controller-manager": controllerManagerArgs(cfg, p),
		"kube-scheduler":          schedulerArgs(cfg, p),
		"kubelet":                 kubeletArgs(cfg, p, addr),
		"kube-proxy":              proxyArgs(cfg, p, addr),
	}
}
