// Package cohort decides which sites belong to a cohort: a named subset of the fleet that waves and app targets use.
package cohort

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// Cohort is a cohort with its selector parsed.
type Cohort struct {
	Name     string
	Spec     api.CohortSpec
	Invalid  error // set for a cohort stored before selectors were validated; such a cohort has no sites
	selector labels.Selector
}

// New parses the selector of spec.
func New(name string, spec api.CohortSpec) Cohort {
	selector, err := metav1.LabelSelectorAsSelector(&spec.Selector)
	return Cohort{Name: name, Spec: spec, Invalid: err, selector: selector}
}

// Has reports whether a site belongs to the cohort.
func (c *Cohort) Has(site string, siteLabels map[string]string) bool {
	return c.Invalid == nil && c.selector.Matches(labels.Set(siteLabels)) && rollout.InCohort(c.Name, site, c.Spec.Percent)
}

// Set is all cohorts at one point in time.
type Set []Cohort

// Of lists the cohorts that a site belongs to.
func (all Set) Of(site string, siteLabels map[string]string) (names []string) {
	for i := range all {
		if all[i].Has(site, siteLabels) {
			names = append(names, all[i].Name)
		}
	}
	return names
}

// Read returns the cohorts that the hub would use for a release now.
func Read(ctx context.Context, client dynamic.Interface) (Set, error) {
	list, err := kinds.List[api.Cohort](ctx, client, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	var all Set
	for _, c := range list {
		all = append(all, New(c.Name, c.Spec))
	}
	return all, nil
}
