package siteapi

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	fieldpkg "k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apiserver/pkg/registry/rest"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// storage is the resource.
type storage struct {
	tables
	store    *sites.Store
	strategy strategy
	guard    guard
	check    EditCheck
}

var (
	_ rest.StandardStorage      = &storage{}
	_ rest.Scoper               = &storage{}
	_ rest.SingularNameProvider = &storage{}
	_ rest.CategoriesProvider   = &storage{}
	_ rest.ResetFieldsStrategy  = &storage{}
	_ rest.Patcher              = &statusStorage{}
	_ rest.ResetFieldsStrategy  = &statusStorage{}
	_ rest.TableConvertor       = &statusStorage{}
)

func (*storage) New() runtime.Object     { return &api.Site{} }
func (*storage) NewList() runtime.Object { return &api.SiteList{} }
func (*storage) Destroy()                {}
func (*storage) NamespaceScoped() bool   { return false }
func (*storage) GetSingularName() string { return "site" }
func (*storage) Categories() []string    { return []string{"fleet"} }

// Get implements rest.Getter.
func (s *storage) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	return s.get(ctx, name)
}

// get returns a site that the user of the request may see.
func (s *storage) get(ctx context.Context, name string) (*api.Site, error) {
	site, err := s.store.Get(ctx, name)
	if err == nil {
		site, err = s.view(ctx, s.guard.scope(ctx), site)
	}
	if err != nil {
		return nil, asAPI(err, name)
	}
	return site, nil
}

// view returns as much of a site as a scope shows. Errors: sites.ErrNotFound.
func (s *storage) view(ctx context.Context, scope access.Scope, site *api.Site) (*api.Site, error) {
	if !sees(scope, site.Labels) {
		return nil, sites.ErrNotFound
	}
	return teamview.Site(ctx, s.store, scope, site)
}

// appendViews selects by the fields of each view, so that a selector reveals no hidden field.
func (s *storage) appendViews(ctx context.Context, scope access.Scope, o *metainternal.ListOptions, list *api.SiteList, page []api.Site) error {
	for i := range page {
		switch site, err := s.view(ctx, scope, &page[i]); {
		case errors.Is(err, sites.ErrNotFound):
		case err != nil:
			return asAPI(err, page[i].Name)
		case selects(o, site):
			list.Items = append(list.Items, *site)
		}
	}
	return nil
}

// position is what a continue token says: the name after which the next page begins, and the version of the list as a whole.
type position struct {
	After   string `json:"a"`
	Version int64  `json:"v"`
}

func (p position) token() string {
	data, _ := json.Marshal(p) // cannot fail
	return base64.RawURLEncoding.EncodeToString(data)
}

func readPosition(token string) (p position, err error) {
	data, err := base64.RawURLEncoding.DecodeString(token)
	if err == nil {
		err = json.Unmarshal(data, &p)
	}
	if err != nil {
		return p, apierrors.NewBadRequest("the continue token is not one of this server")
	}
	return p, nil
}

// List implements rest.Lister.
func (s *storage) List(ctx context.Context, o *metainternal.ListOptions) (runtime.Object, error) {
	if o == nil {
		o = &metainternal.ListOptions{}
	}
	var at position
	if o.Continue != "" {
		var err error
		if at, err = readPosition(o.Continue); err != nil {
			return nil, err
		}
	}
	scope := s.guard.scope(ctx)
	list := &api.SiteList{Items: []api.Site{}}
	if name, ok := exactName(o.FieldSelector); ok {
		page, err := s.store.ListOne(ctx, name)
		if err != nil {
			return nil, asAPI(err, name)
		}
		if err := s.appendViews(ctx, scope, o, list, page.Sites); err != nil {
			return nil, err
		}
		list.ResourceVersion = strconv.FormatInt(page.Version, 10)
		return list, nil
	}
	for {
		page, err := s.store.List(ctx, o.LabelSelector, at.After, o.Limit)
		if err != nil {
			return nil, asAPI(err, "")
		}
		if at.Version == 0 {
			at.Version = page.Version
		}
		list.Items = slices.Grow(list.Items, len(page.Sites))
		if err := s.appendViews(ctx, scope, o, list, page.Sites); err != nil {
			return nil, err
		}
		at.After = page.Next
		// A field selector, or a grant, may leave a page empty, which a client would take for the end of its patience.
		if page.Next == "" || (o.Limit > 0 && len(list.Items) > 0) {
			break
		}
	}
	if at.After != "" {
		if len(scope.Teams()) > 0 { // the page's last site may be hidden, and a token can be decoded
			at.After = list.Items[len(list.Items)-1].Name
		}
		list.Continue = at.token()
	}
	list.ResourceVersion = strconv.FormatInt(at.Version, 10)
	return list, nil
}

func selects(o *metainternal.ListOptions, site *api.Site) bool {
	return (o.LabelSelector == nil || o.LabelSelector.Matches(labels.Set(site.Labels))) && fieldsSelect(o.FieldSelector, site)
}

func fieldsSelect(selector fieldpkg.Selector, site *api.Site) bool {
	if selector == nil || selector.Empty() {
		return true
	}
	set := fieldpkg.Set{}
	for name, of := range fields {
		set[name] = of(site)
	}
	return selector.Matches(set)
}

func exactName(selector fieldpkg.Selector) (string, bool) {
	if selector == nil {
		return "", false
	}
	return selector.RequiresExactMatch("metadata.name")
}

// Create implements rest.Creater.
func (s *storage) Create(ctx context.Context, obj runtime.Object, validate rest.ValidateObjectFunc, o *metav1.CreateOptions) (runtime.Object, error) {
	site, ok := obj.(*api.Site)
	if !ok {
		return nil, apierrors.NewBadRequest("not a site")
	}
	return s.create(ctx, site, validate, len(o.DryRun) > 0)
}

func (s *storage) create(ctx context.Context, site *api.Site, validate rest.ValidateObjectFunc, dry bool) (runtime.Object, error) {
	if site.Name == "" && site.GenerateName != "" {
		site.Name = site.GenerateName + string(uuid.NewUUID())[:5]
	}
	site.UID, site.CreationTimestamp, site.Generation = types.UID(uuid.NewUUID()), metav1.Now().Rfc3339Copy(), 1
	//lint:ignore SA1019 what a client sends in it must go
	site.DeletionTimestamp, site.DeletionGracePeriodSeconds, site.SelfLink = nil, nil, ""
	site.Status = api.SiteStatus{Phase: api.PhasePending}
	if err := s.strategy.validate(site, nil); err != nil {
		return nil, err
	}
	if err := s.guard.mayWrite(ctx, nil, site); err != nil {
		return nil, err
	}
	if validate != nil {
		if err := validate(ctx, site.DeepCopyObject()); err != nil {
			return nil, err
		}
	}
	if site.ResourceVersion != "" {
		return nil, apierrors.NewBadRequest("resourceVersion should not be set on objects to be created")
	}
	if dry {
		if _, err := s.store.Get(ctx, site.Name); err == nil {
			return nil, apierrors.NewAlreadyExists(api.SiteResource, site.Name)
		}
		return site, nil
	}
	made, err := s.store.Create(ctx, site)
	if err != nil {
		return nil, asAPI(err, site.Name)
	}
	return made, nil
}

// change is how an update through one of the two resources brings the new object to what may be stored.
type change func(updated, old *api.Site)

// Update implements rest.Updater; all patches come here too.
func (s *storage) Update(ctx context.Context, name string, info rest.UpdatedObjectInfo, onCreate rest.ValidateObjectFunc, onUpdate rest.ValidateObjectUpdateFunc, mayCreate bool, o *metav1.UpdateOptions) (runtime.Object, bool, error) {
	return s.update(ctx, name, info, onCreate, onUpdate, mayCreate, o, func(updated, old *api.Site) {
		updated.Status = old.Status
		if !apiequality.Semantic.DeepEqual(updated.Spec, old.Spec) {
			updated.Generation++
		}
	})
}

const triesOfUpdate = 8

func (s *storage) update(ctx context.Context, name string, info rest.UpdatedObjectInfo, onCreate rest.ValidateObjectFunc, onUpdate rest.ValidateObjectUpdateFunc, mayCreate bool, o *metav1.UpdateOptions, prepare change) (runtime.Object, bool, error) {
	dry := o != nil && len(o.DryRun) > 0
	var last error
	for range triesOfUpdate {
		old, err := s.get(ctx, name)
		if apierrors.IsNotFound(err) && mayCreate {
			made, err := s.createByUpdate(ctx, name, info, onCreate, dry)
			return made, true, err
		}
		if err != nil {
			return nil, false, err
		}
		obj, err := info.UpdatedObject(ctx, old.DeepCopy())
		if err != nil {
			return nil, false, err
		}
		updated, ok := obj.(*api.Site)
		if !ok {
			return nil, false, apierrors.NewBadRequest("not a site")
		}
		any := updated.ResourceVersion == "" || updated.ResourceVersion == "0"
		if any {
			updated.ResourceVersion = old.ResourceVersion
		}
		if updated.ResourceVersion != old.ResourceVersion {
			return nil, false, asAPI(sites.ErrConflict, name)
		}
		if err := s.prepare(updated, old, prepare); err != nil {
			return nil, false, err
		}
		if err := s.guard.mayWrite(ctx, old, updated); err != nil {
			return nil, false, err
		}
		if s.check != nil {
			if err := s.check(ctx, old, updated); err != nil {
				return nil, false, err
			}
		}
		if onUpdate != nil {
			if err := onUpdate(ctx, updated.DeepCopy(), old.DeepCopy()); err != nil {
				return nil, false, err
			}
		}
		if apiequality.Semantic.DeepEqual(updated, old) || dry {
			return updated, false, nil
		}
		var stored *api.Site
		if updated.DeletionTimestamp != nil && len(updated.Finalizers) == 0 {
			stored, err = s.store.Delete(ctx, name, old.ResourceVersion)
		} else {
			stored, err = s.store.Update(ctx, updated)
		}
		if err == nil {
			return stored, false, nil
		}
		last = asAPI(err, name)
		// A patch without a version is applied to whatever is there now.
		if !apierrors.IsConflict(last) || versionWanted(info) {
			break
		}
	}
	return nil, false, last
}

// versionWanted tells whether the caller insists on a version.
func versionWanted(info rest.UpdatedObjectInfo) bool {
	p := info.Preconditions()
	return p != nil && p.ResourceVersion != nil
}

func (s *storage) prepare(updated, old *api.Site, prepare change) error {
	updated.UID, updated.CreationTimestamp = pick(updated.UID, old.UID), old.CreationTimestamp
	//lint:ignore SA1019 what a client sends in it must go
	updated.Generation, updated.DeletionTimestamp, updated.SelfLink = old.Generation, old.DeletionTimestamp, ""
	if updated.UID != old.UID {
		return apierrors.NewConflict(api.SiteResource, old.Name, fmt.Errorf("the site has the uid %s, not %s", old.UID, updated.UID))
	}
	prepare(updated, old)
	return s.strategy.validate(updated, old)
}

func pick(a, b types.UID) types.UID {
	if a != "" {
		return a
	}
	return b
}

func (s *storage) createByUpdate(ctx context.Context, name string, info rest.UpdatedObjectInfo, validate rest.ValidateObjectFunc, dry bool) (runtime.Object, error) {
	obj, err := info.UpdatedObject(ctx, &api.Site{})
	if err != nil {
		return nil, err
	}
	site, ok := obj.(*api.Site)
	if !ok || (site.Name != "" && site.Name != name) {
		return nil, apierrors.NewBadRequest("the name of the object is not that of the request")
	}
	site.Name = name
	return s.create(ctx, site, validate, dry)
}

// Delete implements rest.GracefulDeleter. A site with finalizers is marked, and goes when the last of them does.
func (s *storage) Delete(ctx context.Context, name string, validate rest.ValidateObjectFunc, o *metav1.DeleteOptions) (runtime.Object, bool, error) {
	for range triesOfUpdate {
		site, err := s.get(ctx, name)
		if err != nil {
			return nil, false, err
		}
		if err := s.guard.mayWrite(ctx, site, nil); err != nil {
			return nil, false, err
		}
		if validate != nil {
			if err := validate(ctx, site.DeepCopy()); err != nil {
				return nil, false, err
			}
		}
		if p := o.Preconditions; p != nil {
			if p.UID != nil && *p.UID != site.UID || p.ResourceVersion != nil && *p.ResourceVersion != site.ResourceVersion {
				return nil, false, asAPI(sites.ErrConflict, name)
			}
		}
		if len(o.DryRun) > 0 {
			return site, true, nil
		}
		if len(site.Finalizers) > 0 {
			if site.DeletionTimestamp != nil {
				return site, false, nil
			}
			now := metav1.Now().Rfc3339Copy()
			zero := int64(0)
			site.DeletionTimestamp, site.DeletionGracePeriodSeconds = &now, &zero
			marked, err := s.store.Update(ctx, site)
			if apierrors.IsConflict(asAPI(err, name)) {
				continue
			}
			return marked, false, asAPI(err, name)
		}
		gone, err := s.store.Delete(ctx, name, site.ResourceVersion)
		if apierrors.IsConflict(asAPI(err, name)) {
			continue // its status may change at any time
		}
		if err != nil {
			return nil, false, asAPI(err, name)
		}
		return gone, true, nil
	}
	return nil, false, asAPI(sites.ErrConflict, name)
}

// DeleteCollection implements rest.CollectionDeleter.
func (s *storage) DeleteCollection(ctx context.Context, validate rest.ValidateObjectFunc, o *metav1.DeleteOptions, l *metainternal.ListOptions) (runtime.Object, error) {
	found, err := s.List(ctx, l)
	if err != nil {
		return nil, err
	}
	list := found.(*api.SiteList)
	for i := range list.Items {
		if _, _, err := s.Delete(ctx, list.Items[i].Name, validate, o.DeepCopy()); err != nil && !apierrors.IsNotFound(err) {
			return nil, err
		}
	}
	return list, nil
}

// GetResetFields implements rest.ResetFieldsStrategy: who writes the site does not own its status.
func (*storage) GetResetFields() map[fieldpath.APIVersion]*fieldpath.Set {
	return reset("status")
}

func reset(field string) map[fieldpath.APIVersion]*fieldpath.Set {
	return map[fieldpath.APIVersion]*fieldpath.Set{fieldpath.APIVersion(api.InventoryVersion.String()): fieldpath.NewSet(fieldpath.MakePathOrDie(field))}
}

// statusStorage is the subresource that changes the status and nothing else.
type statusStorage struct{ main *storage }

func (*statusStorage) New() runtime.Object { return &api.Site{} }
func (*statusStorage) Destroy()            {}

func (s *statusStorage) Get(ctx context.Context, name string, o *metav1.GetOptions) (runtime.Object, error) {
	return s.main.Get(ctx, name, o)
}

func (s *statusStorage) Update(ctx context.Context, name string, info rest.UpdatedObjectInfo, onCreate rest.ValidateObjectFunc, onUpdate rest.ValidateObjectUpdateFunc, _ bool, o *metav1.UpdateOptions) (runtime.Object, bool, error) {
	return s.main.update(ctx, name, info, onCreate, onUpdate, false, o, func(updated, old *api.Site) {
		updated.Spec, updated.Labels = old.Spec, old.Labels
	})
}

func (s *statusStorage) ConvertToTable(ctx context.Context, obj, options runtime.Object) (*metav1.Table, error) {
	return s.main.ConvertToTable(ctx, obj, options)
}

func (*statusStorage) GetResetFields() map[fieldpath.APIVersion]*fieldpath.Set { return reset("spec") }
