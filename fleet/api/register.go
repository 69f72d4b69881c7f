package api

import (
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// GroupName is the API group of the custom resources.
const GroupName = "fleet.atoll.dev"

// GroupVersion is the one version that is served.
var GroupVersion = schema.GroupVersion{Group: GroupName, Version: "v1alpha1"}

// InventoryVersion is the group and version of Site. It is another group because the API server takes each group's version from one
// place: custom resources from the datastore, or storage of our own.
var InventoryVersion = schema.GroupVersion{Group: "inventory.atoll.dev", Version: "v1alpha1"}

// kinds is the one table of the hub's kinds. The scheme, the roles, the authorizer, admission, the audit log, the
// clients and the controllers follow from the rows.
var kinds = []Kind{
	{GroupVersion.WithResource("sources"), &Source{}, &SourceList{}, AccessRoles, auditName},
	{GroupVersion.WithResource("apps"), &App{}, &AppList{}, AccessViewers, auditName},
	{GroupVersion.WithResource("releases"), &Release{}, &ReleaseList{}, AccessViewers, auditName},
	{GroupVersion.WithResource("rollouts"), &Rollout{}, &RolloutList{}, AccessViewers, auditName},
	{GroupVersion.WithResource("cohorts"), &Cohort{}, &CohortList{}, AccessViewers, auditName},
	{GroupVersion.WithResource("windows"), &Window{}, &WindowList{}, AccessViewers, auditName},
	{GroupVersion.WithResource("hostupdates"), &HostUpdate{}, &HostUpdateList{}, AccessRoles, auditSpec},
	{GroupVersion.WithResource("grants"), &Grant{}, &GrantList{}, AccessAdminRole, auditSpec},
	{GroupVersion.WithResource("teams"), &Team{}, &TeamList{}, AccessViewers, auditName},
	{GroupVersion.WithResource("teamgrants"), &TeamGrant{}, &TeamGrantList{}, AccessAdminRole, auditSpec},
	// A receiver gets alerts about any site, and its URL may be a credential.
	{GroupVersion.WithResource("receivers"), &Receiver{}, &ReceiverList{}, AccessFleetAdmins, auditName},
	{InventoryVersion.WithResource("sites"), &Site{}, &SiteList{}, AccessCustom, auditSpec},
	{InventoryVersion.WithResource("appreports"), &AppReport{}, &AppReportList{}, AccessCustom, auditName},
}

const auditName, auditSpec = false, true

// Kind describes one kind of the hub's API.
// +kubebuilder:object:generate=false
type Kind struct {
	Resource     schema.GroupVersionResource
	object, list runtime.Object
	Access       Access
	// AuditSpec adds a change's labels and spec to the audit log. Leave it off if the spec may hold a credential.
	AuditSpec bool
}

// Access says which users may use a kind. Writing takes RBAC's permission and, from a user who has grants, at least
// the operator role for all sites. Package fleet/hub/access has the exceptions, such as steering a rollout.
type Access int

const (
	// AccessCustom leaves the rules to package fleet/hub/access, for resources that have no CRD.
	AccessCustom Access = iota
	// AccessAdminRole puts the kind in the ClusterRole atoll-fleet-admin only.
	AccessAdminRole
	// AccessFleetAdmins is AccessAdminRole, and refuses even reads to a user whose grants are below admin of all sites.
	AccessFleetAdmins
	// AccessRoles also puts the kind in atoll-fleet-viewer and atoll-fleet-editor.
	AccessRoles
	// AccessViewers is AccessRoles, and lets a user with a grant for any site read every object of the kind.
	AccessViewers
)

// Kinds returns all kinds of the hub's API.
func Kinds() []Kind { return slices.Clone(kinds) }

// KindFor returns the kind of a resource such as "sources", or the zero Kind.
func KindFor(resource string) Kind {
	if i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Resource.Resource == resource }); i >= 0 {
		return kinds[i]
	}
	return Kind{}
}

// Name returns the value of an object's kind field, such as "Source". The zero Kind has no name, and panics.
func (k Kind) Name() string { return reflect.TypeOf(k.object).Elem().Name() }

// New returns an empty object of the kind. The zero Kind panics.
func (k Kind) New() runtime.Object { return k.object.DeepCopyObject() }

// AddToScheme registers the kinds that clients decode.
func AddToScheme(s *runtime.Scheme) error {
	for _, k := range kinds {
		s.AddKnownTypes(k.Resource.GroupVersion(), k.object, k.list)
	}
	metav1.AddToGroupVersion(s, GroupVersion)
	metav1.AddToGroupVersion(s, InventoryVersion)
	return nil
}
