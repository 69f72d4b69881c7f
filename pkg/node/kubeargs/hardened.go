package kubeargs

import (
	"crypto/tls"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// The hardening profile consists of flags and one file under /run, so a node with a full disk can change its profile.

const (
	ciphersFlag   = "tls-cipher-suites"
	pluginsFlag   = "enable-admission-plugins"
	admissionFlag = "admission-control-config-file"
)

// eventRateLimit continues the plugins of admissionConfig. A limit for the whole server would let one team's events
// displace those by which the site explains a failed release.
const eventRateLimit = `  - name: EventRateLimit
    configuration:
      apiVersion: eventratelimit.admission.k8s.io/v1alpha1
      kind: Configuration
      limits:
        - {type: Namespace, qps: 50, burst: 1000}
`

// HardenedCipherSuites returns the suites of TLS 1.2 with forward secrecy and authenticated encryption. All suites of
// TLS 1.3 have both.
func HardenedCipherSuites() []uint16 {
	return []uint16{
		tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
		tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
	}
}

// CipherSuites returns the value of upstream's flag, or "" for Go's defaults.
func CipherSuites(cfg config.Config) string { return hardenedTLS(cfg)[ciphersFlag] }

func hardenedTLS(cfg config.Config) process.Args {
	if !cfg.Hardened() {
		return nil
	}
	var names []string
	for _, id := range HardenedCipherSuites() {
		names = append(names, tls.CipherSuiteName(id))
	}
	return process.Args{ciphersFlag: strings.Join(names, ","), "tls-min-version": "VersionTLS12"}
}

func hardenedAPIServer(cfg config.Config, p layout.Paths) process.Args {
	if !cfg.Hardened() {
		return nil
	}
	plugins, _ := hardenedPlugins(cfg)
	a := hardenedTLS(cfg)
	a["anonymous-auth"] = "false"
	a["service-account-extend-token-expiration"] = "false"
	a[pluginsFlag], a[admissionFlag] = strings.Join(plugins, ","), p.HardenedAdmission
	if cfg.Audit {
		a["audit-log-maxsize"], a["audit-log-maxbackup"] = "100", "10"
	}
	return a
}

// hardenedPlugins omits those with which the API server would not start: a plugin that the user disables, and
// EventRateLimit if the user's admission file replaces the one with the limits.
func hardenedPlugins(cfg config.Config) (enabled, omitted []string) {
	user := userFlags(cfg.APIServerArgs)
	_, ownFile := user[admissionFlag]
	enabled = []string{"NodeRestriction"}
	for _, name := range []string{"DenyServiceExternalIPs", "EventRateLimit"} {
		if strings.Contains(user["disable-admission-plugins"], name) || (ownFile && name == "EventRateLimit") {
			omitted = append(omitted, name)
		} else {
			enabled = append(enabled, name)
		}
	}
	return enabled, omitted
}

// userFlags spells the names with "-", for which upstream also accepts "_".
func userFlags(args []string) process.Args {
	flags := process.Args{}
	for name, value := range (process.Args{}).With(args) {
		flags[strings.ReplaceAll(name, "_", "-")] = value
	}
	return flags
}

// WriteProfileFiles writes the admission configuration of a hardened server.
func WriteProfileFiles(cfg config.Config, p layout.Paths) error {
	if !cfg.Hardened() {
		return nil
	}
	err := os.MkdirAll(filepath.Dir(p.HardenedAdmission), 0o711)
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	_, err = atomicfile.WriteIfChanged(p.HardenedAdmission, []byte(admissionConfig(cfg.PodSecurity)+eventRateLimit), 0o600)
	return err
}

// ProfileOverrides names the node's own settings that win over its hardening profile, or returns nil.
func ProfileOverrides(cfg config.Config) error {
	if !cfg.Hardened() {
		return nil
	}
	var found []string
	add := func(applies bool, text string) {
		if applies {
			found = append(found, text)
		}
	}
	compare := func(setting string, args []string, profile process.Args) {
		user := userFlags(args)
		for _, name := range slices.Sorted(maps.Keys(profile)) {
			value, given := user[name]
			add(given && value != profile[name], setting+" "+name)
		}
	}
	compare("kube-apiserver-arg", cfg.APIServerArgs, hardenedAPIServer(cfg, layout.New(cfg.DataDir)))
	compare("kube-controller-manager-arg", cfg.ControllerManagerArgs, hardenedTLS(cfg))
	compare("kube-scheduler-arg", cfg.SchedulerArgs, hardenedTLS(cfg))
	compare("kubelet-arg", cfg.KubeletArgs, hardenedTLS(cfg).With([]string{protectKernelFlag}))
	_, omitted := hardenedPlugins(cfg)
	for _, name := range omitted {
		add(!strings.Contains(userFlags(cfg.APIServerArgs)[pluginsFlag], name), "kube-apiserver-arg leaves "+name+" off")
	}
	add(!cfg.Audit, "audit")
	add(!cfg.SecretsEncryption, "secrets-encryption")
	add(cfg.PodSecurity == "privileged", "pod-security")
	add(cfg.EnablePprof, "enable-pprof")
	add(cfg.KubeconfigMode&0o077 != 0, "write-kubeconfig-mode")
	if found == nil {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("this node's own settings win over the hardening profile: %s", strings.Join(found, ", ")),
		"remove those that you do not need; `atoll config view` shows where they are set")
}
