package auditfilter

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	auditapi "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/pkg/security/pki"
)

// teamPrefix begins the users that the agent impersonates to apply a team's apps. No user of the hub has such a name.
const teamPrefix = "atoll:team:"

// isControlPlane names the users that make most of an idle server's requests. Their keys never leave the servers.
func isControlPlane(name string) bool {
	return name == user.APIServerUser || name == user.KubeControllerManager || name == user.KubeScheduler || name == pki.UserController
}

func codeOf(e *auditapi.Event) int32 {
	if e.ResponseStatus == nil {
		return 0
	}
	return e.ResponseStatus.Code
}

func isAnonymous(e *auditapi.Event) bool {
	return e.User.Username == "" || e.User.Username == user.Anonymous
}

// isRefused includes a request that failed before authentication, such as one with a malformed timeout.
func isRefused(e *auditapi.Event) bool {
	return codeOf(e) == http.StatusUnauthorized || codeOf(e) == http.StatusForbidden || e.User.Username == ""
}

// peerOf returns the connection's address. The other source addresses come from headers, which the client sets.
func peerOf(e *auditapi.Event) (peer netip.Addr) {
	if len(e.SourceIPs) > 0 {
		peer, _ = netip.ParseAddr(e.SourceIPs[len(e.SourceIPs)-1]) // the zero address is no server's
	}
	return peer
}

func isAboutSecrets(e *auditapi.Event) bool {
	return e.ObjectRef != nil && e.ObjectRef.APIGroup == "" && e.ObjectRef.Resource == "secrets"
}

// isSecretReadByPerson takes every caller for a person that is not known to be a pod, a node or a part of atoll.
func (f *Filter) isSecretReadByPerson(e *auditapi.Event) bool {
	switch {
	case !isAboutSecrets(e):
		return false
	case e.ImpersonatedUser != nil:
		return !strings.HasPrefix(e.ImpersonatedUser.Username, teamPrefix) || !f.isAtoll(e)
	}
	isNode := slices.Contains(e.User.Groups, pki.GroupNodes) || slices.Contains(e.User.Groups, pki.GroupAgents)
	isPod := len(e.User.Extra[serviceaccount.PodNameKey]) > 0
	return !isNode && !isPod && !f.isAtoll(e)
}

// isAtoll recognises atoll's components, which share the administrator's certificate, and Kubernetes' controllers.
// Any client can claim their user agent, so the request must also come from a server.
func (f *Filter) isAtoll(e *auditapi.Event) bool {
	name := e.User.Username
	ownUser := name == "system:admin" || strings.HasPrefix(name, serviceaccount.ServiceAccountUsernamePrefix+"kube-system:")
	ownAgent := strings.HasPrefix(e.UserAgent, "atoll") || strings.HasPrefix(e.UserAgent, rest.DefaultKubernetesUserAgent())
	return ownUser && ownAgent && (peerOf(e).IsLoopback() || f.isServer(peerOf(e)))
}

// attributesOf restores what the built-in policy's rules match on.
func attributesOf(e *auditapi.Event) authorizer.Attributes {
	a := authorizer.AttributesRecord{User: &user.DefaultInfo{Name: e.User.Username, Groups: e.User.Groups}, Verb: e.Verb}
	if o := e.ObjectRef; o != nil {
		a.ResourceRequest, a.APIGroup, a.Resource, a.Subresource = true, o.APIGroup, o.Resource, o.Subresource
		a.Namespace, a.Name = o.Namespace, o.Name
	}
	return &a
}

// sanitized returns a copy without a Secret's values, and bounds the texts that the client chooses.
func sanitized(original *auditapi.Event, refused bool) *auditapi.Event {
	e, limitBytes := original.DeepCopy(), 8<<10 // the URI of an exec holds the command
	if refused {
		limitBytes = 512
	}
	if e.Annotations == nil {
		e.Annotations = map[string]string{}
	}
	e.SourceIPs = slices.Clone(e.SourceIPs[max(0, len(e.SourceIPs)-8):])
	texts := []*string{&e.RequestURI, &e.Verb, &e.UserAgent, (*string)(&e.AuditID)}
	if o := e.ObjectRef; o != nil {
		texts = append(texts, &o.APIGroup, &o.APIVersion, &o.Resource, &o.Subresource, &o.Namespace, &o.Name)
	}
	if status := e.ResponseStatus; status != nil {
		// The error for an invalid patch quotes the whole patched object. A denial keeps its reason.
		denied := status.Code == http.StatusUnauthorized || status.Code == http.StatusForbidden
		mayQuote := isAboutSecrets(e) || (e.Level == auditapi.LevelMetadata && !denied)
		if refused || mayQuote || len(status.Message) > limitBytes {
			status.Details = nil // the details repeat the message
		}
		if mayQuote {
			status.Message = ""
		}
		texts = append(texts, &status.Message)
	}
	for _, text := range texts {
		if len(*text) > limitBytes {
			*text = (*text)[:limitBytes] + "...TRUNCATED"
		}
	}
	return e
}
