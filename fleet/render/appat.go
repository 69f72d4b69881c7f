package render

import "maps"

// appsAt is what a site gets of the variants that were made.
func (s *place) appsAt(made map[bundleKey]Variant) []AppAt {
	all := make([]AppAt, 0, len(s.apps))
	for _, a := range s.apps {
		bundle := made[a.bundleKey()]
		at := AppAt{App: a.v.app.Name, Digest: bundle.Digest, Size: bundle.Size}
		if a.unfit != "" {
			at.Unfit = a.unfit + ": " + a.remedy
		}
		for name, g := range a.values {
			if at.Variables == nil {
				at.Variables = map[string]any{}
			}
			at.Variables[name] = g.Value
		}
		all = append(all, at)
	}
	return all
}

// shared returns apps, made of what its neighbour has where both are equal. A hub keeps these for every site and several releases.
func shared(apps, neighbour []AppAt) []AppAt {
	equal := neighbour != nil && len(apps) == len(neighbour)
	for i, n := range neighbour[:min(len(apps), len(neighbour))] {
		a := &apps[i]
		same := maps.Equal(a.Variables, n.Variables) // texts, numbers and truth values
		if same {
			a.Variables = n.Variables
		}
		equal = equal && same && a.App == n.App && a.Digest == n.Digest && a.Unfit == n.Unfit
	}
	if equal {
		return neighbour
	}
	return apps
}
