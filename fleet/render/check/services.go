package check

import (
	"errors"
	"fmt"
	"slices"

	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/remedy"
)

// serviceProblems runs the validator that a site runs on an export or import that has passed its schema.
func (c *Commit) serviceProblems(o *Object, filled wire.Manifest, g Guesses) []schema.Problem {
	if !mcs.Defines(o.id().Group, o.kind()) {
		return nil
	}
	carried := slices.ContainsFunc(c.Variants, func(v *Variant) bool { return slices.ContainsFunc(v.all(), definesRelayedKind) })
	if !manifest.IsRelayed(o.Data) && carried { // for another implementation
		return nil
	}
	if slices.ContainsFunc([][]string{{"metadata", "name"}, {"metadata", "annotations"}, {"spec"}}, func(path []string) bool {
		return g.In(schema.Problem{Path: path})
	}) {
		return nil // checked with the values of each site
	}
	var err error
	var export mcsv1.ServiceExport
	var imp mcsv1.ServiceImport
	switch {
	case o.kind() == mcsv1.ServiceExportKindName && manifest.Convert(filled, &export):
		_, err = mcs.ReadExport(&export)
	case o.kind() == mcsv1.ServiceImportKindName && manifest.Convert(filled, &imp):
		var sources []mcs.Source
		sources, err = mcs.ReadImport(&imp)
		if err == nil && len(imp.Spec.IPs) > 0 {
			err = remedy.Wrap(errors.New("spec.ips is assigned by the site"), "remove it")
		}
		c.warnOfUnknownSites(o, sources)
	}
	if err != nil {
		return []schema.Problem{{Text: err.Error(), Try: remedy.Of(err)}}
	}
	return nil
}

func definesRelayedKind(o *Object) bool {
	return o.is("apiextensions.k8s.io", "CustomResourceDefinition") &&
		mcs.Defines(manifest.Text(o.Data, "spec", "group"), manifest.Text(o.Data, "spec", "names", "kind"))
}

// warnOfUnknownSites does not refuse, because the site may be added later.
func (c *Commit) warnOfUnknownSites(o *Object, sources []mcs.Source) {
	if len(c.Sites) == 0 {
		return
	}
	for _, source := range sources {
		if !slices.ContainsFunc(c.Sites, func(s *Site) bool { return s.Name == source.Site }) {
			c.warnOf(o.NamedFinding([]string{"metadata", "annotations", mcs.ImportFromSites},
				fmt.Sprintf("there is no site %s", source.Site), "correct the name, or add the site"))
			return
		}
	}
}
