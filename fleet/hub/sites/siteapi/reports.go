package siteapi

import (
	"context"
	"fmt"
	"maps"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metatable "k8s.io/apimachinery/pkg/api/meta/table"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/registry/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// reports is the resource of how apps are doing. It is the sites, shown otherwise: selectors, pages, versions and grants are theirs. Apps are read after
// their site, so they may be newer than the version says, never older.
//
// An object for each pair of site and app was rejected: to tell which are gone, each watch would have to remember them all.
type reports struct{ sites *storage }

var (
	_ rest.Getter  = &reports{}
	_ rest.Lister  = &reports{}
	_ rest.Watcher = &reports{}
)

// mostReports is how many one answer has. With thirty apps each they are about ten megabytes.
const mostReports = 1000

func (*reports) New() runtime.Object     { return &api.AppReport{} }
func (*reports) NewList() runtime.Object { return &api.AppReportList{} }
func (*reports) Destroy()                {}
func (*reports) NamespaceScoped() bool   { return false }
func (*reports) GetSingularName() string { return "appreport" }

// Get implements rest.Getter.
func (r *reports) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	site, err := r.sites.get(ctx, name)
	if err != nil {
		return nil, err
	}
	return r.of(ctx, site)
}

// List implements rest.Lister.
func (r *reports) List(ctx context.Context, o *metainternal.ListOptions) (runtime.Object, error) {
	var page metainternal.ListOptions
	if o != nil {
		page = *o
	}
	page.Limit = min(page.Limit, mostReports)
	found, err := r.sites.List(ctx, &page)
	if err != nil {
		return nil, err
	}
	all := found.(*api.SiteList)
	if len(all.Items) > mostReports { // who names no limit would take a first page for all
		return nil, apierrors.NewBadRequest(fmt.Sprintf("the apps of more than %d sites come in pages: name a limit (kubectl --chunk-size), or choose sites by labels", mostReports))
	}
	list := &api.AppReportList{ListMeta: all.ListMeta, Items: make([]api.AppReport, 0, len(all.Items))}
	for i := range all.Items {
		report, err := r.of(ctx, &all.Items[i])
		if err != nil {
			return nil, err
		}
		list.Items = append(list.Items, *report)
	}
	return list, nil
}

// Watch implements rest.Watcher.
func (r *reports) Watch(ctx context.Context, o *metainternal.ListOptions) (watch.Interface, error) {
	return r.sites.watchAs(ctx, o, func(ctx context.Context, kind watch.EventType, site *api.Site) (runtime.Object, error) {
		switch {
		case kind == watch.Bookmark:
			return &api.AppReport{ObjectMeta: site.ObjectMeta}, nil
		case kind == watch.Deleted:
			return emptyReport(site), nil
		case r.sites.guard.scope(ctx).Bounded(): // the event may be old, and the site somebody else's by now
			if _, err := r.sites.get(ctx, site.Name); apierrors.IsNotFound(err) {
				return emptyReport(site), nil
			} else if err != nil {
				return nil, err
			}
		}
		return r.of(ctx, site)
	})
}

func emptyReport(site *api.Site) *api.AppReport {
	return &api.AppReport{ObjectMeta: metav1.ObjectMeta{
		Name: site.Name, Labels: maps.Clone(site.Labels), ResourceVersion: site.ResourceVersion, CreationTimestamp: site.CreationTimestamp,
	}}
}

func (r *reports) of(ctx context.Context, site *api.Site) (*api.AppReport, error) {
	apps, err := r.sites.store.Apps(ctx, site.Name)
	if err != nil {
		return nil, asAPI(err, site.Name)
	}
	report := emptyReport(site)
	if region := sites.RegionOf(site); region != "" {
		report.Apps = []api.AppState{{Name: "<all>", State: "unknown", Message: "region " + region + " has the report: get this site's by name"}}
	}
	for _, a := range teamview.Apps(r.sites.guard.scope(ctx), site, apps) {
		report.Apps = append(report.Apps, api.AppState{
			Name: a.Name, State: string(a.State), Since: &metav1.Time{Time: a.Since}, Message: a.Text, Bundle: string(a.Bundle), Wanted: string(a.Wanted), Objects: a.Objects,
		})
	}
	return report, nil
}

var reportColumns = []metav1.TableColumnDefinition{
	{Name: "Site", Type: "string", Format: "name"},
	{Name: "App", Type: "string"},
	{Name: "State", Type: "string"},
	{Name: "Since", Type: "string", Description: "how long it has been in this state"},
	{Name: "Message", Type: "string", Description: "why it is not healthy"},
	{Name: "Bundle", Type: "string", Priority: 1, Description: "that was applied last in full"},
	{Name: "Wanted", Type: "string", Priority: 1, Description: "bundle that the site is to run"},
}

// ConvertToTable implements rest.TableConvertor.
func (*reports) ConvertToTable(_ context.Context, obj, options runtime.Object) (*metav1.Table, error) {
	table := emptyTable(obj, options, reportColumns)
	switch o := obj.(type) {
	case *api.AppReport:
		table.Rows = reportRows(o)
	case *api.AppReportList:
		for i := range o.Items {
			table.Rows = append(table.Rows, reportRows(&o.Items[i])...)
		}
	default:
		return nil, fmt.Errorf("%T is no report", obj)
	}
	return table, nil
}

// reportRows are one for each app. The object of a row, which kubectl sorts by, has that app alone.
func reportRows(report *api.AppReport) (rows []metav1.TableRow) {
	if len(report.Apps) == 0 {
		return []metav1.TableRow{{Cells: []any{report.Name, "<none>", "", "", "", "", ""}, Object: runtime.RawExtension{Object: report}}}
	}
	for i, a := range report.Apps {
		rows = append(rows, metav1.TableRow{
			Cells:  []any{report.Name, a.Name, a.State, metatable.ConvertToHumanReadableDateType(*a.Since), a.Message, wire.Digest(a.Bundle).Short(), wire.Digest(a.Wanted).Short()},
			Object: runtime.RawExtension{Object: &api.AppReport{ObjectMeta: report.ObjectMeta, Apps: report.Apps[i : i+1]}},
		})
	}
	return rows
}
