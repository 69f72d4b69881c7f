package auth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authentication/user"
	rbacapply "k8s.io/client-go/applyconfigurations/rbac/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/auth/rbac/validation"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/remedy"
)

// Roles gives, lists and revokes the hub's ClusterRoles. The bindings are ordinary ClusterRoleBindings.
//
// The hub writes them with its own credential, so that no fleet role needs a right to RBAC objects. The caller needs the
// permission for user tokens, which already allows acting as any user, and must hold the role.
type Roles struct {
	Gate    *Gate
	Objects *objects.Client
	Audit   Recorder
}

// Routes returns the routes of role bindings, and the route that shows the caller's own.
func (s Roles) Routes() []route.Route {
	const holdsRole = "the caller holds the role"
	return []route.Route{{
		Pattern: "GET /v1/whoami", Name: "getIdentity", Summary: "Show the caller's name, groups and roles",
		Caller: route.Delegated("any user"), Scope: route.Siteless, Handler: route.JSON(s.serveIdentity),
	}, {
		Pattern: "GET /v1/role-bindings", Name: "listRoleBindings", Summary: "List the hub roles of users and groups",
		Caller: route.RBAC("list", "usertokens"), Scope: route.NeedsRole, Handler: route.List(s.serveList),
	}, {
		Pattern: "POST /v1/role-bindings", Name: "createRoleBinding", Summary: "Give a user or group a hub role",
		Caller: route.RBAC("create", "usertokens").AndInHandler(holdsRole), Scope: route.Refused,
		Request: hubapi.RoleBinding{}, Handler: s.change("role.grant", bind),
	}, {
		Pattern: "POST /v1/role-bindings/revoke", Name: "revokeRoleBinding", Summary: "Revoke a hub role of a user or group",
		Caller: route.RBAC("create", "usertokens").AndInHandler(holdsRole), Scope: route.Refused,
		Request: hubapi.RoleBinding{}, Handler: s.change("role.revoke", unbind),
	}}
}

func (s Roles) change(event string, write func(context.Context, kubernetes.Interface, hubapi.RoleBinding) error) route.Handler {
	return route.Action(func(r *http.Request, who user.Info) error {
		var b hubapi.RoleBinding
		if err := httpjson.Read(r, &b); err != nil {
			return route.Fail(http.StatusBadRequest, err)
		}
		if err := b.Check(); err != nil {
			return route.Fail(http.StatusBadRequest, err)
		}
		client, err := kubernetes.NewForConfig(s.Objects.Config())
		if err != nil {
			return err
		}
		if err := s.checkHolds(r.Context(), client, who, b.Role); err != nil {
			return err
		}
		if err := write(r.Context(), client, b); err != nil {
			return err
		}
		s.Audit(event, who.GetName(), "role", b.Role, "for", strings.ToLower(b.Subject.Kind)+":"+b.Subject.Name)
		return nil
	})
}

// checkHolds asks the authorizer for each right of the role, and so also heeds the grants that limit the caller.
func (s Roles) checkHolds(ctx context.Context, client kubernetes.Interface, who user.Info, name string) error {
	role, err := client.RbacV1().ClusterRoles().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read the role %s: %w", name, err)
	}
	for _, rule := range role.Rules {
		for _, right := range validation.BreakdownRule(rule) {
			ok, err := s.has(ctx, client, who, right)
			if err != nil {
				return fmt.Errorf("check whether %s holds the role %s: %w", who.GetName(), name, err)
			}
			if !ok {
				return route.Fail(http.StatusForbidden, remedy.Wrap(
					fmt.Errorf("%w: %s does not hold the role %s, and so cannot grant or revoke it", ErrForbidden, who.GetName(), name),
					"ask a user who holds that role, or run the command as root on the hub's machine"))
			}
		}
	}
	return nil
}

// has checks a rule with one verb, and one resource or URL.
func (s Roles) has(ctx context.Context, client kubernetes.Interface, who user.Info, right rbacv1.PolicyRule) (bool, error) {
	if len(right.NonResourceURLs) == 0 {
		return s.Gate.access().May(ctx, who, right.Verbs[0], right.APIGroups[0], right.Resources[0], strings.Join(right.ResourceNames, ""))
	}
	review, err := client.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{
		Spec: authorizationv1.SubjectAccessReviewSpec{
			User: who.GetName(), Groups: who.GetGroups(),
			NonResourceAttributes: &authorizationv1.NonResourceAttributes{Verb: right.Verbs[0], Path: right.NonResourceURLs[0]},
		},
	}, metav1.CreateOptions{})
	return err == nil && review.Status.Allowed, err
}

func bind(ctx context.Context, client kubernetes.Interface, b hubapi.RoleBinding) error {
	sum := sha256.Sum256([]byte(b.Subject.Name)) // a subject's name may have characters that an object's name may not
	name := fmt.Sprintf("atoll:%s:%s:%x", b.Role, strings.ToLower(b.Subject.Kind), sum[:16])
	binding := rbacapply.ClusterRoleBinding(name).
		WithRoleRef(rbacapply.RoleRef().WithAPIGroup(rbacv1.GroupName).WithKind("ClusterRole").WithName(b.Role)).
		WithSubjects(rbacapply.Subject().WithAPIGroup(rbacv1.GroupName).WithKind(b.Subject.Kind).WithName(b.Subject.Name))
	_, err := client.RbacV1().ClusterRoleBindings().Apply(ctx, binding, metav1.ApplyOptions{FieldManager: objects.FieldManager, Force: true})
	if err != nil {
		return fmt.Errorf("bind the role %s: %w", b.Role, err)
	}
	return nil
}

// unbind also takes the subject out of bindings that were made with kubectl, and leaves their other subjects.
func unbind(ctx context.Context, client kubernetes.Interface, b hubapi.RoleBinding) error {
	all, err := usersBindings(ctx, client)
	if err != nil {
		return err
	}
	isSubject := func(s rbacv1.Subject) bool { return subjectOf(s) == b.Subject }
	all = slices.DeleteFunc(all, func(o rbacv1.ClusterRoleBinding) bool {
		return o.RoleRef.Name != b.Role || !slices.ContainsFunc(o.Subjects, isSubject)
	})
	if len(all) == 0 {
		return route.Fail(http.StatusNotFound, remedy.Wrap(
			fmt.Errorf("%s %q does not have the role %s", strings.ToLower(b.Subject.Kind), b.Subject.Name, b.Role),
			"see `atoll fleet user roles`; a user may also have a group's role"))
	}
	bindings := client.RbacV1().ClusterRoleBindings()
	for _, o := range all {
		o.Subjects = slices.DeleteFunc(o.Subjects, isSubject)
		if len(o.Subjects) == 0 {
			err = bindings.Delete(ctx, o.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{ResourceVersion: &o.ResourceVersion}})
		} else {
			_, err = bindings.Update(ctx, &o, metav1.UpdateOptions{FieldManager: objects.FieldManager})
		}
		if err != nil {
			return fmt.Errorf("change the binding %s: %w", o.Name, err)
		}
	}
	return nil
}

// usersBindings leaves out the bindings that every Kubernetes API server has.
func usersBindings(ctx context.Context, client kubernetes.Interface) ([]rbacv1.ClusterRoleBinding, error) {
	list, err := client.RbacV1().ClusterRoleBindings().List(ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/bootstrapping!=rbac-defaults"})
	if err != nil {
		return nil, fmt.Errorf("list the role bindings: %w", err)
	}
	return list.Items, nil
}

func subjectOf(s rbacv1.Subject) api.Subject {
	if s.Kind == rbacv1.ServiceAccountKind {
		return api.Subject{Kind: rbacv1.UserKind, Name: serviceaccount.MakeUsername(s.Namespace, s.Name)}
	}
	return api.Subject{Kind: s.Kind, Name: s.Name}
}

// serveList returns each pair of a role and a subject once, sorted by role.
func (s Roles) serveList(r *http.Request, _ user.Info) ([]hubapi.RoleBinding, error) {
	client, err := kubernetes.NewForConfig(s.Objects.Config())
	if err != nil {
		return nil, err
	}
	all, err := usersBindings(r.Context(), client)
	var pairs []hubapi.RoleBinding
	for _, o := range all {
		for _, subject := range o.Subjects {
			pairs = append(pairs, hubapi.RoleBinding{Subject: subjectOf(subject), Role: o.RoleRef.Name})
		}
	}
	slices.SortFunc(pairs, func(a, b hubapi.RoleBinding) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Subject.Kind, b.Subject.Kind), cmp.Compare(a.Subject.Name, b.Subject.Name))
	})
	return slices.Compact(pairs), err
}
