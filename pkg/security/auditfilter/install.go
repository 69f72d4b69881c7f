package auditfilter

import (
	"net/netip"
	"net/url"
	"slices"

	"k8s.io/apiserver/pkg/audit"
)

// Wrapper is the type of apiserver.Config.WrapAudit.
type Wrapper = func(policyFile string, backend audit.Backend, policy audit.PolicyRuleEvaluator) (audit.Backend, audit.PolicyRuleEvaluator)

// ForPolicy filters the events of the built-in policy, and leaves those of any other policy file as they are.
// serverURLs lists the site's API servers.
func ForPolicy(builtIn string, serverURLs func() []string) Wrapper {
	isServer := func(peer netip.Addr) bool {
		return slices.ContainsFunc(serverURLs(), func(server string) bool {
			u, err := url.Parse(server)
			return err == nil && u.Hostname() == peer.String()
		})
	}
	return func(policyFile string, backend audit.Backend, policy audit.PolicyRuleEvaluator) (audit.Backend, audit.PolicyRuleEvaluator) {
		if policyFile != builtIn || backend == nil {
			return backend, policy
		}
		f := New(backend, policy, isServer)
		return f, f
	}
}
