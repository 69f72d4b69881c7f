// Package kubeargs derives the flags of the upstream Kubernetes components from a node's configuration, and writes the
// policy files that those flags name.
//
// Endpoints that only this node uses bind to loopback. Certificates are passed as files, which the components watch for
// renewals.
package kubeargs

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// FeatureGates are shared by all components of the process. The kubelet does not sync its records of who may use a
// pulled image. After a power cut they are empty, and a container whose image is present would wait for the registry.
// PodsAPI is how a node learns the readiness of its pods while their status cannot be written.
const FeatureGates = "KubeletEnsureSecretPulledImages=false,PodsAPI=true"

// APIServer returns kube-apiserver's flags. addr is the node IP and etcd the datastore's endpoints.
func APIServer(cfg config.Config, p layout.Paths, addr netip.Addr, etcd string) process.Args {
	a := process.Args{
		"advertise-address":                  cfg.AdvertisedAddress(addr).String(),
		"allow-privileged":                   "true", // Pod Security decides about pods, not this switch
		"anonymous-auth":                     "true", // health checks; RBAC gives nothing else to anonymous
		"api-audiences":                      "https://kubernetes.default.svc." + cfg.ClusterDomain + ",atoll",
		"authorization-mode":                 "Node,RBAC",
		"enable-admission-plugins":           "NodeRestriction",
		"admission-control-config-file":      p.Admission,
		"enable-bootstrap-token-auth":        "false", // the supervisor handles join tokens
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
		"feature-gates":                      FeatureGates,
		// The watchers in this process stop with it, so a longer grace period would only delay the exit.
		"shutdown-watch-termination-grace-period": "1s",
	}
	maps.Copy(a, failover.Upstream().APIServer)
	if strings.HasPrefix(etcd, "http") { // an external etcd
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
		a["audit-log-mode"] = "batch"                                                             // fewer writes, less flash wear
	}
	maps.Copy(a, hardenedAPIServer(cfg, p))
	return a
}

// ControllerManager returns kube-controller-manager's flags.
func ControllerManager(cfg config.Config, p layout.Paths) process.Args {
	a := process.Args{
		"kubeconfig":                       p.ControllerManagerKubeconfig,
		"authentication-kubeconfig":        p.ControllerManagerKubeconfig,
		"authorization-kubeconfig":         p.ControllerManagerKubeconfig,
		"bind-address":                     "127.0.0.1",
		"tls-cert-file":                    p.Local,
		"tls-private-key-file":             p.Local,
		"client-ca-file":                   p.ClientCA.Cert,
		"requestheader-client-ca-file":     p.RequestHeaderCA.Cert,
		"leader-elect":                     "false", // package election does this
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
		// Each controller creates a service account and a token before it starts. At upstream's 20 requests a second,
		// that would delay the first pod of a new site by six seconds.
		"kube-api-qps":   "200",
		"kube-api-burst": "400",
		// The controllers stop when another server becomes leader; if they take longer than this, the process restarts.
		// Upstream's 10 s were too short for the garbage collector of a busy site with a hundred pods to delete.
		"controller-shutdown-timeout": "1m",
		// Every clean shutdown leaves terminated pods, whose logs stay on disk. Upstream keeps 12500 of them.
		"terminated-pod-gc-threshold": "100",
	}
	maps.Copy(a, failover.Upstream().ControllerManager)
	maps.Copy(a, hardenedTLS(cfg))
	return a
}

// Scheduler returns kube-scheduler's flags.
func Scheduler(cfg config.Config, p layout.Paths) process.Args {
	a := process.Args{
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
	maps.Copy(a, hardenedTLS(cfg))
	return a
}

// Kubelet returns the kubelet's flags. Most of its settings are in its configuration file instead.
func Kubelet(cfg config.Config, p layout.Paths, addr netip.Addr) process.Args {
	a := process.Args{
		"kubeconfig":        p.KubeletKubeconfig,
		"hostname-override": cfg.NodeName,
		"node-ip":           addr.String(),
		"root-dir":          layout.KubeletDir,
		"cert-dir":          p.AgentTLS,
	}
	maps.Copy(a, hardenedTLS(cfg))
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

// ProxyHealthz is the address of kube-proxy's health endpoint.
const ProxyHealthz = "127.0.0.1:10256"

// Proxy returns kube-proxy's flags.
func Proxy(cfg config.Config, p layout.Paths, addr netip.Addr) process.Args {
	return process.Args{
		"kubeconfig":        p.KubeProxyKubeconfig,
		"hostname-override": cfg.NodeName,
		"proxy-mode":        "nftables",
		"cluster-cidr":      cfg.ClusterCIDR.String(), // with NodeCIDR, kube-proxy exits when the range changes
		// The address on which NodePorts answer; nothing binds to it.
		"bind-address":         addr.String(),
		"healthz-bind-address": ProxyHealthz,
		"metrics-bind-address": "127.0.0.1:10249",
		"oom-score-adj":        "0",
		// Also applies to nftables. A failover changes endpoints several times, and the last change should not wait 1 s.
		"iptables-min-sync-period": "200ms",
		// The kernel sizes the table by memory. The sysctl is read-only outside the initial network namespace, where
		// kube-proxy would fail on it.
		"conntrack-max-per-core": "0",
		"conntrack-min":          "0",
	}
}

// APIServerUserArgs returns the user's extra flags for kube-apiserver. The components of a server share their feature
// gates and the API server sets them first, so the result includes the gates given for other components.
func APIServerUserArgs(cfg config.Config) []string {
	var args []string
	for _, arg := range slices.Concat(cfg.ControllerManagerArgs, cfg.SchedulerArgs, cfg.KubeletArgs, cfg.KubeProxyArgs) {
		if name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "="); name == "feature-gates" {
			args = append(args, arg)
		}
	}
	return append(args, cfg.APIServerArgs...)
}

// All returns the flags of every upstream component of a server, by component name.
func All(cfg config.Config, addr netip.Addr, etcd string) map[string]process.Args {
	p := layout.New(cfg.DataDir)
	return map[string]process.Args{
		"kube-apiserver":          APIServer(cfg, p, addr, etcd),
		"kube-controller-manager": ControllerManager(cfg, p),
		"kube-scheduler":          Scheduler(cfg, p),
		"kubelet":                 Kubelet(cfg, p, addr),
		"kube-proxy":              Proxy(cfg, p, addr),
	}
}
