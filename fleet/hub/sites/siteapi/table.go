package siteapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metatable "k8s.io/apimachinery/pkg/api/meta/table"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
)

// tables prints sites as kubectl's columns.
type tables struct{}

var columns = []metav1.TableColumnDefinition{
	{Name: "Name", Type: "string", Format: "name"},
	{Name: "Phase", Type: "string", Description: "whether the site is connected to the hub"},
	{Name: "Release", Type: "string", Description: "that the site runs in full; with an arrow, the one that it is on its way to"},
	{Name: "Apps", Type: "string", Description: "ready of all"},
	{Name: "Since", Type: "string", Description: "how long it has been in this phase"},
	{Name: "Age", Type: "string"},
	{Name: "Message", Type: "string", Description: "what is most wrong"},
	{Name: "Time zone", Type: "string", Priority: 1},
	{Name: "Node", Type: "string", Priority: 1, Description: "node that holds the connection to the hub"},
	{Name: "Kubernetes", Type: "string", Priority: 1},
	{Name: "Atoll", Type: "string", Priority: 1},
	{Name: "Generation", Type: "integer", Priority: 1, Description: "of the desired state that the site has accepted"},
	{Name: "Capability", Type: "integer", Priority: 1, Description: "level that the site announced; apps that need a higher one are held back"},
}

const (
	kubectlPage = "500"  // the limit that kubectl asks for unless it is told another
	mostWhole   = 20_000 // sites of which a table is held in memory at once
	largePage   = "5000" // rows that take kubectl longer to decode than its rate limit would make it wait
)

// onlyLabels is the context key for tables whose rows need no metadata but name and labels. kubectl can print no other,
// and decodes each row's metadata three times, with its annotations and managed fields.
type onlyLabels struct{}

// WholeTables answers kubectl's usual request for the first page of the table of sites with all of it, as the conventions of the API allow a server to.
// After ten pages kubectl allows itself five a second, which for 10,000 sites is two seconds of waiting. When count, the number of sites, is very
// large, that request gets large pages instead. Other limits, and lists of objects, are paged as asked.
func WholeTables(next http.Handler, count func() int) http.Handler {
	path := "/apis/" + api.InventoryVersion.String() + "/sites"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == path && strings.Contains(r.Header.Get("Accept"), "as=Table") {
			if query := r.URL.Query(); query.Get("limit") == kubectlPage {
				switch {
				case count() > mostWhole:
					query.Set("limit", largePage)
				case !query.Has("continue"):
					query.Del("limit")
				}
				ctx := r.Context()
				if strings.HasPrefix(r.UserAgent(), "kubectl/") && !query.Has("includeObject") {
					ctx = context.WithValue(ctx, onlyLabels{}, true)
				}
				r = r.Clone(ctx)
				r.URL.RawQuery = query.Encode()
			}
		}
		next.ServeHTTP(w, r)
	})
}

// emptyTable is the table of an object or a list, without its rows.
func emptyTable(obj, options runtime.Object, columns []metav1.TableColumnDefinition) *metav1.Table {
	table := &metav1.Table{}
	if o, ok := options.(*metav1.TableOptions); !ok || !o.NoHeaders {
		table.ColumnDefinitions = columns
	}
	if list, err := meta.ListAccessor(obj); err == nil {
		table.ResourceVersion, table.Continue, table.RemainingItemCount = list.GetResourceVersion(), list.GetContinue(), list.GetRemainingItemCount()
	} else if one, err := meta.CommonAccessor(obj); err == nil {
		table.ResourceVersion = one.GetResourceVersion()
	}
	return table
}

// ConvertToTable implements rest.TableConvertor.
func (tables) ConvertToTable(ctx context.Context, obj, options runtime.Object) (*metav1.Table, error) {
	table := emptyTable(obj, options, columns)
	switch o := obj.(type) {
	case *api.Site:
		table.Rows = []metav1.TableRow{row(o)}
	case *api.SiteList:
		table.Rows = make([]metav1.TableRow, 0, len(o.Items))
		trim := ctx.Value(onlyLabels{}) != nil
		for i := range o.Items {
			site := &o.Items[i]
			table.Rows = append(table.Rows, row(site))
			if trim {
				table.Rows[i].Object.Object = &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Name: site.Name, Labels: site.Labels}}
			}
		}
	default:
		return nil, fmt.Errorf("%T is no site", obj)
	}
	return table, nil
}

func row(s *api.Site) metav1.TableRow {
	st := s.Status
	release := st.Current
	if st.Desired != "" && st.Desired != st.Current {
		release += " -> " + st.Desired
	}
	apps := ""
	if st.Apps.Total > 0 {
		apps = fmt.Sprintf("%d/%d", st.Apps.Ready, st.Apps.Total)
	}
	since := ""
	if st.Since != nil {
		since = metatable.ConvertToHumanReadableDateType(*st.Since)
	}
	return metav1.TableRow{
		Cells: []any{
			s.Name, string(st.Phase), release, apps, since, metatable.ConvertToHumanReadableDateType(s.CreationTimestamp), st.Headline(time.Now()),
			s.Spec.TimeZone, st.Node, st.Kubernetes, st.Agent, st.Generation, st.Capability,
		},
		Object: runtime.RawExtension{Object: s},
	}
}
