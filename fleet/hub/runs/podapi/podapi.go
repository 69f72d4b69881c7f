// Package podapi serves the hub's runs as Pods on the nodes that stand for sites.
//
// The handlers stand in front of the API server. Its admission would demand that a Pod's namespace exists at the hub,
// its audit log would record env values, and its controllers would watch Pods and delete them with that namespace.
// Answers are JSON, which every client of Kubernetes accepts.
package podapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/registry/rest"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/runs"
	"github.com/atollhq/atoll/internal/remedy"
)

// Server answers requests for Pods.
type Server struct {
	Runs  *runs.Service
	User  func(*http.Request) (user.Info, error)
	Rules *access.Rules
	Audit auth.Recorder
}

// call is one request of a user who has a role at some site.
type call struct {
	*Server
	w               http.ResponseWriter
	r               *http.Request
	who             user.Info
	scope           access.Scope
	namespace, name string
}

// Routes returns the paths of Pods.
func (s *Server) Routes() []route.Route {
	const pods = "/api/v1/namespaces/{namespace}/pods"
	return []route.Route{
		s.row("GET /api/v1/pods", "List or watch runs as Pods", route.Filtered, (*call).list),
		s.row("GET "+pods, "List or watch the Pods of a namespace", route.Filtered, (*call).list),
		s.row("POST "+pods, "Run a Pod at a site", route.Filtered, (*call).create),
		s.row("GET "+pods+"/{name}", "Show a Pod", route.PerSite, (*call).get),
		s.row("PATCH "+pods+"/{name}", "Accept a patch that leaves a Pod unchanged", route.PerSite, (*call).patch),
		s.row("DELETE "+pods+"/{name}", "Delete a Pod", route.PerSite, (*call).remove),
		s.row("GET "+pods+"/{name}/log", "Show a Pod's log", route.PerSite, (*call).log),
		s.row(pods, "Refuse other methods", route.Siteless, (*call).unsupported),
		s.row(pods+"/", "Refuse other subresources", route.Siteless, (*call).unsupported),
	}
}

// row answers errors as Status objects, which kubectl expects.
func (s *Server) row(pattern, summary string, scope route.Scope, serve func(*call) error) route.Route {
	return route.Route{
		Pattern: pattern, Summary: summary, Caller: route.Delegated("as for runs"), Scope: scope, Leader: true,
		Handler: route.Raw(func(w http.ResponseWriter, r *http.Request) {
			who, err := s.Runs.Authorize(r, s.User)
			if err == nil {
				err = serve(&call{s, w, r, who, s.Rules.Of(who), r.PathValue("namespace"), r.PathValue("name")})
			}
			if err != nil {
				status := statusOf(err)
				httpjson.Write(w, int(status.Code), status)
			}
		}),
	}
}

func statusOf(err error) *metav1.Status {
	code, message := route.StatusOf(err), err.Error()
	if advice := remedy.Of(err); advice != "" {
		message += "; " + advice
	}
	if code == http.StatusUnprocessableEntity || code == http.StatusNotFound {
		code = http.StatusBadRequest // kubectl would drop the message, or take the Pod for what is missing
	}
	status := apierrors.NewGenericServerResponse(code, http.MethodPost, corev1.Resource("pods"), "", "", 0, false).ErrStatus
	status.Message, status.Details = message, nil
	if known, ok := errors.AsType[*apierrors.StatusError](err); ok {
		status = known.ErrStatus
	}
	status.TypeMeta = typeOf("Status")
	return &status
}

func typeOf(kind string) metav1.TypeMeta { return metav1.TypeMeta{APIVersion: "v1", Kind: kind} }

// warn adds a line that kubectl prints.
func (c *call) warn(text string) { c.w.Header().Add("Warning", "299 - "+strconv.QuoteToASCII(text)) }

func (c *call) unsupported() error {
	return route.Fail(http.StatusMethodNotAllowed, fmt.Errorf(
		"a Pod at the hub can only be created, read, watched and deleted by name, and its log can be read; "+
			"for %s %.200q use the site's own API: atoll fleet kubeconfig --site NAME", c.r.Method, c.r.URL.Path))
}

// find answers for a Pod at a site that the user may not see as for one that does not exist.
func (c *call) find() (*runs.Pod, error) {
	all, err := c.Runs.Pods()
	if err != nil {
		return nil, err
	}
	for _, p := range all.Items {
		if !p.Gone && p.Object.Namespace == c.namespace && p.Object.Name == c.name && c.Runs.Allows(c.scope, access.View, p.Site) {
			return p, nil
		}
	}
	return nil, apierrors.NewNotFound(corev1.Resource("pods"), c.name)
}

func (c *call) render(p *runs.Pod) *corev1.Pod {
	return render(p, c.Runs.Allows(c.scope, access.Operate, p.Site))
}

func (c *call) get() error {
	p, err := c.find()
	if err == nil {
		httpjson.Write(c.w, http.StatusOK, c.present(c.render(p)))
	}
	return err
}

// Discovery returns the resource that makes the API server list and describe Pods. No request reaches it. It admits to
// neither watch nor delete, which keeps the garbage collector and the namespace controller away.
func Discovery() rest.Storage {
	return &discovery{rest.NewDefaultTableConvertor(corev1.Resource("pods"))}
}

type discovery struct{ rest.TableConvertor }

var errElsewhere = errors.New("pods are served in front of the API server")

func (*discovery) New() runtime.Object     { return &corev1.Pod{} }
func (*discovery) NewList() runtime.Object { return &corev1.PodList{} }
func (*discovery) Destroy()                {}
func (*discovery) NamespaceScoped() bool   { return true }
func (*discovery) GetSingularName() string { return "pod" }
func (*discovery) ShortNames() []string    { return []string{"po"} }

func (*discovery) Get(context.Context, string, *metav1.GetOptions) (runtime.Object, error) {
	return nil, errElsewhere
}

func (*discovery) List(context.Context, *metainternal.ListOptions) (runtime.Object, error) {
	return nil, errElsewhere
}

func (*discovery) Create(context.Context, runtime.Object, rest.ValidateObjectFunc, *metav1.CreateOptions) (runtime.Object, error) {
	return nil, errElsewhere
}

// Update puts PATCH into the OpenAPI document. kubectl concludes from that operation that the server validates fields,
// and would otherwise list the CRDs, which few users may.
func (*discovery) Update(context.Context, string, rest.UpdatedObjectInfo, rest.ValidateObjectFunc, rest.ValidateObjectUpdateFunc, bool,
	*metav1.UpdateOptions,
) (runtime.Object, bool, error) {
	return nil, false, errElsewhere
}
