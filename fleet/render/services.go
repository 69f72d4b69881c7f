package render

import (
	"errors"
	"fmt"
	"slices"

	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/pkg/remedy"
)

func serviceCRDs() builtinCRDs {
	return builtinCRDs{"the Multi-Cluster Services CRDs of atoll", wire.CapabilityRemote, mcs.Defines, mcs.Manifests}
}

// addServiceKinds also holds an app back from older sites if the repository carries the CRDs itself.
func (w *work) addServiceKinds() {
	w.addOnDemandKinds(serviceCRDs())
	for _, v := range w.variants {
		if slices.ContainsFunc(v.all(), isRelayed) {
			v.requires = max(v.requires, wire.CapabilityRemote)
		}
	}
}

// isRelayed reports whether an object is an export or import that is meant for atoll.
func isRelayed(o *object) bool {
	var annotations map[string]string
	return mcs.Defines(o.id().Group, o.kind()) && convert(o.metadata()["annotations"], &annotations) && mcs.Annotated(annotations)
}

// serviceProblems runs the validator that a site runs on an export or import that has passed its schema.
func (w *work) serviceProblems(o *object, filled map[string]any, g guesses) []schema.Problem {
	if !mcs.Defines(o.id().Group, o.kind()) {
		return nil
	}
	set := serviceCRDs()
	carried := slices.ContainsFunc(w.variants, func(v *variant) bool { return slices.ContainsFunc(v.all(), set.replacedBy) })
	if !isRelayed(o) && carried { // for another implementation
		return nil
	}
	if slices.ContainsFunc([][]string{{"metadata", "name"}, {"metadata", "annotations"}, {"spec"}}, func(path []string) bool {
		return g.in(schema.Problem{Path: path})
	}) {
		return nil // checked with the values of each site
	}
	var err error
	var export mcsv1.ServiceExport
	var imp mcsv1.ServiceImport
	switch {
	case o.kind() == mcsv1.ServiceExportKindName && convert(filled, &export):
		_, err = mcs.ReadExport(&export)
	case o.kind() == mcsv1.ServiceImportKindName && convert(filled, &imp):
		var sources []mcs.Source
		if sources, err = mcs.ReadImport(&imp); err == nil && len(imp.Spec.IPs) > 0 {
			err = remedy.Wrap(errors.New("spec.ips is assigned by the site"), "remove it")
		}
		w.warnOfUnknownSites(o, sources)
	}
	if err != nil {
		return []schema.Problem{{Text: err.Error(), Try: remedy.Of(err)}}
	}
	return nil
}

// warnOfUnknownSites does not refuse, because the site may be added later.
func (w *work) warnOfUnknownSites(o *object, sources []mcs.Source) {
	if len(w.sites) == 0 {
		return
	}
	for _, source := range sources {
		if !slices.ContainsFunc(w.sites, func(s *place) bool { return s.name == source.Site }) {
			w.warnOf(namedFinding(o, []string{"metadata", "annotations", mcs.ImportFromSites},
				fmt.Sprintf("there is no site %s", source.Site), "correct the name, or add the site"))
			return
		}
	}
}
