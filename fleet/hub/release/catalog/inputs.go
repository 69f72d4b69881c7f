package catalog

import (
	"maps"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// inputs is what the renderer takes from a site, or a change of that. A nil value removes its key.
type inputs struct {
	// UpTo is the number of the last release that the inputs apply to.
	UpTo      int64                 `json:"upTo"`
	Labels    map[string]*string    `json:"labels,omitempty"`
	Variables map[string]*api.Value `json:"variables,omitempty"`
	TimeZone  *string               `json:"timeZone,omitempty"`
}

func declarationOf(site *api.Site) *repo.Site {
	out := &repo.Site{Labels: site.Labels, TimeZone: site.Spec.TimeZone, Variables: map[string]repo.Given{}}
	for name, v := range site.Spec.Variables {
		out.Variables[name] = repo.Given{Value: v.Any()}
	}
	return out
}

// difference returns the inputs that turn one declaration into another.
func difference(from, to *repo.Site, upTo int64) inputs {
	in := inputs{UpTo: upTo, Labels: map[string]*string{}, Variables: map[string]*api.Value{}}
	for key := range from.Labels {
		in.Labels[key] = nil
	}
	for key, value := range to.Labels {
		in.Labels[key] = &value
		if was, had := from.Labels[key]; had && was == value {
			delete(in.Labels, key)
		}
	}
	for name := range from.Variables {
		in.Variables[name] = nil
	}
	for name, v := range to.Variables {
		in.Variables[name] = new(api.ValueOf(v.Value))
		if from.Variables[name].Value == v.Value {
			delete(in.Variables, name)
		}
	}
	if from.TimeZone != to.TimeZone {
		in.TimeZone = &to.TimeZone
	}
	return in
}

// applyTo returns a changed copy of a declaration. in may be nil.
func (in *inputs) applyTo(site *repo.Site) *repo.Site {
	if in == nil {
		return site
	}
	out := *site
	out.Labels, out.Variables = map[string]string{}, map[string]repo.Given{}
	maps.Copy(out.Labels, site.Labels)
	maps.Copy(out.Variables, site.Variables)
	for key, value := range in.Labels {
		delete(out.Labels, key)
		if value != nil {
			out.Labels[key] = *value
		}
	}
	for name, v := range in.Variables {
		delete(out.Variables, name)
		if v != nil {
			out.Variables[name] = repo.Given{Value: v.Any(), File: site.File, Line: site.Line, Key: "variables." + name}
		}
	}
	if in.TimeZone != nil {
		out.TimeZone = *in.TimeZone
	}
	return &out
}
