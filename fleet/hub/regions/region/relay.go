package region

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/remedy"
)

// userPrefix keeps the parent's ann from the rights of the region's own ann.
const userPrefix = "parent:"

func grantGroup(role access.Role) string { return "atoll:parent:grant:" + role.String() }
func rbacGroup(role access.Role) string  { return "atoll:parent:rbac:" + role.String() }

// installRoles gives the groups of relayed users their rights. A Grant and a ClusterRole of the same level allow
// different things, so a user arrives with the kind that the user has at the parent.
func (r *Region) installRoles(ctx context.Context) error {
	apply := func(resource schema.GroupVersionResource, object any) error {
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
		if err != nil {
			return err
		}
		return r.cfg.Objects.Apply(ctx, resource, &unstructured.Unstructured{Object: fields})
	}
	for role, clusterRole := range map[access.Role]string{access.Viewer: "viewer", access.Operator: "editor", access.Admin: "admin"} {
		meta := metav1.ObjectMeta{Name: "atoll-parent-" + role.String()}
		err := errors.Join(
			apply(kinds.Of[*api.Grant]().Resource, &api.Grant{
				TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Grant"}, ObjectMeta: meta,
				Spec: api.GrantSpec{Role: role.String(), Subjects: []api.Subject{{Kind: "Group", Name: grantGroup(role)}}},
			}),
			apply(rbacv1.SchemeGroupVersion.WithResource("clusterrolebindings"), &rbacv1.ClusterRoleBinding{
				TypeMeta: metav1.TypeMeta{APIVersion: rbacv1.SchemeGroupVersion.String(), Kind: "ClusterRoleBinding"}, ObjectMeta: meta,
				RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "atoll-fleet-" + clusterRole},
				Subjects: []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: rbacGroup(role)}},
			}))
		if err != nil {
			return fmt.Errorf("install the roles of the parent's users: %w", err)
		}
	}
	return nil
}

// serveParent answers the parent's requests other than syncs.
func (r *Region) serveParent(w http.ResponseWriter, q *http.Request) {
	site, isPage := strings.CutPrefix(q.URL.Path, regionapi.PathSite)
	switch {
	case r.cfg.role == access.None:
		httpjson.WriteProblem(w, http.StatusForbidden, remedy.Wrap(fmt.Errorf("region %s gives its parent's users no role", r.cfg.Token.Region),
			"log in at %s, or start that hub with another --parent-role", r.cfg.Hub.URL))
	case isPage:
		page, err := r.cfg.SitePage(q.Context(), site)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusNotFound, err)
			return
		}
		httpjson.Write(w, http.StatusOK, page)
	// A path that is allowed for one site must not lead to another.
	case !strings.HasPrefix(q.URL.Path, regionapi.PathRelay+"/"), slices.Contains(strings.Split(q.URL.Path, "/"), ".."):
		httpjson.WriteProblem(w, http.StatusNotFound, errors.New("the region serves no such path to its parent"))
	default:
		r.relay(w, q)
	}
}

// caller returns the identity of a relayed request in this hub, with no role above most.
func caller(header http.Header, most access.Role) (name string, groups []string, err error) {
	name, err = url.QueryUnescape(header.Get(regionapi.HeaderUser))
	if err != nil || name == "" || len(name) > 500 || strings.ContainsFunc(name, unicode.IsControl) {
		return "", nil, errors.New("the parent does not name its user")
	}
	if role, ok := access.ParseRole(header.Get(regionapi.HeaderGrant)); ok {
		groups = append(groups, grantGroup(min(role, most)))
	}
	if role, ok := access.ParseRole(header.Get(regionapi.HeaderClusterRole)); ok {
		groups = append(groups, rbacGroup(min(role, most)))
	}
	return userPrefix + name, groups, nil
}

// relay sends a request through the hub's own port, so that it is authorized, audited and routed like any other.
func (r *Region) relay(w http.ResponseWriter, q *http.Request) {
	name, groups, err := caller(q.Header, r.cfg.role)
	if err != nil {
		httpjson.WriteProblem(w, http.StatusForbidden, err)
		return
	}
	fail := func(w http.ResponseWriter, _ *http.Request, err error) {
		httpjson.WriteProblem(w, http.StatusBadGateway, fmt.Errorf("the hub of region %s does not answer itself: %w", r.cfg.Token.Region, err))
	}
	address, transport, err := r.cfg.Self()
	if err != nil {
		fail(w, q, err)
		return
	}
	// The channel's deadlines are for documents, and a shell may last for days. These fail only on a closed stream.
	connection := http.NewResponseController(w)
	_ = errors.Join(connection.SetReadDeadline(time.Time{}), connection.SetWriteDeadline(time.Time{}), connection.EnableFullDuplex())
	proxy := httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1, ErrorHandler: fail, ErrorLog: slog.NewLogLogger(r.cfg.Log.Handler(), slog.LevelDebug),
		Rewrite: func(p *httputil.ProxyRequest) {
			u := p.Out.URL
			u.Scheme, u.Host, p.Out.Host = "https", strings.TrimPrefix(address, "https://"), strings.TrimPrefix(r.cfg.Hub.URL, "https://")
			u.Path, u.RawPath = strings.TrimPrefix(u.Path, regionapi.PathRelay), strings.TrimPrefix(u.RawPath, regionapi.PathRelay)
			regionapi.DropIdentity(p.Out.Header)
			p.Out.Header.Set("X-Remote-User", name)
			p.Out.Header["X-Remote-Group"] = groups
		},
	}
	proxy.ServeHTTP(w, q)
}
