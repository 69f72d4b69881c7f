package parent

import (
	"context"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/warning"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
)

// Admit refuses a change that would silently miss the regions' sites, or warns of it. old is nil for a new object.
func (p *Parent) Admit(ctx context.Context, object, old runtime.Object) error {
	switch o := object.(type) {
	case *api.HostUpdate:
		if old == nil {
			return p.admitHostUpdate(o)
		}
	case *api.Rollout:
		if before, ok := old.(*unstructured.Unstructured); ok {
			was, _, _ := unstructured.NestedInt64(before.Object, "spec", "promote") // 0 if the field is absent
			return p.admitPromotion(o, int(was))
		}
	case *api.Window, *api.Cohort:
		records, err := p.records(ctx)
		if len(records) > 0 {
			warning.AddWarning(ctx, "", "this applies to the hub's own sites only: create it at each region too, or declare a window in fleet.yaml")
		}
		return err
	}
	return nil
}

func (p *Parent) admitHostUpdate(o *api.HostUpdate) error {
	selector, err := metav1.LabelSelectorAsSelector(o.Spec.Selector)
	if err != nil {
		return err
	}
	all, _ := p.cfg.Sites.AllRemembered()
	for _, site := range all {
		if region := sites.RegionOf(site); region != "" && (site.Name == o.Spec.Site || selector.Matches(labels.Set(site.Labels))) {
			return fmt.Errorf("it selects site %s of region %s, whose hosts this hub cannot update: add --region %[2]s, "+
				"or add !%s to the selector for this hub's own sites", site.Name, region, regionapi.Label)
		}
	}
	return nil
}

// admitPromotion refuses a promotion that would change nothing now, and would later pass a region that is cut off.
func (p *Parent) admitPromotion(o *api.Rollout, was int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.verdicts[o.Name]
	if o.Spec.Promote <= max(was, ownWaves(&o.Spec)) || len(p.regions) == 0 || len(v.waves) == 0 || v.promotable {
		return nil
	}
	return fmt.Errorf("the rollout is in %s, and a region passes its own waves: add --region NAME", v.waves[v.wave].Name)
}

// Names returns the regions, and a sentence for the plan of a push.
func (p *Parent) Names(ctx context.Context) (names []string, order string, err error) {
	records, err := p.records(ctx)
	var waves []string
	var wave []string
	for i, r := range records {
		names, wave = append(names, r.Name), append(wave, r.Name)
		if i == len(records)-1 || records[i+1].Order != r.Order {
			waves, wave = append(waves, prose.List(wave)), nil
		}
	}
	return names, strings.Join(waves, ", then "), err
}

// Recipients returns the regions' public keys for the secrets of a team, or of the platform for "", by name. That of a
// region that has never connected, or has no release with the team yet, is empty.
func (p *Parent) Recipients(ctx context.Context, team string) (map[string]string, error) {
	records, err := p.records(ctx)
	all := map[string]string{}
	for _, r := range records {
		if all[r.Name] = r.Hub.Recipient; team != "" {
			all[r.Name] = r.TeamRecipients[team]
		}
	}
	return all, err
}

// WithOldTokens returns the regions that have not connected with a token that holds the hub's present CAs.
func (p *Parent) WithOldTokens(ctx context.Context) (names []string, err error) {
	records, err := p.records(ctx)
	for _, r := range records {
		if r.HubKeys != p.cfg.HubKeys || (r.HubID == "" && r.joined()) {
			names = append(names, r.Name)
		}
	}
	return names, err
}
