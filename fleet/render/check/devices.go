package check

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/config"
)

// deviceProblems runs the site's validator on a Device or a DeviceModel that has passed its schema.
func (c *Commit) deviceProblems(o *Object, filled wire.Manifest, g Guesses) (problems []schema.Problem) {
	var found []device.Problem
	var spec device.Spec
	var model device.Model
	if o.is(settings.Group, device.Kind) && manifest.Convert(filled["spec"], &spec) {
		found = spec.Validate()
	} else if o.is(settings.Group, device.ModelKind) && manifest.Convert(filled["spec"], &model) {
		found = model.Validate()
	}
	for _, p := range model.Warnings() {
		c.warnOf(o.Locate(append([]string{"spec"}, p.Path...), p.Text, p.Remedy))
	}
	for _, p := range found {
		if problem := (schema.Problem{Path: append([]string{"spec"}, p.Path...), Text: p.Text, Try: p.Remedy}); !g.In(problem) || len(p.Path) == 0 {
			problems = append(problems, problem)
		}
	}
	return problems
}

// twinObject is a Device or a DeviceModel, reduced to what has to fit between the two.
type twinObject struct {
	*Object
	tree      wire.Manifest // name and spec, without a device's address
	variables []string      // that tree uses
}

func twinObjectsOf(v *Variant) (all []twinObject) {
	for _, o := range v.Objects {
		spec, _ := o.Data["spec"].(wire.Manifest)
		if (!o.is(settings.Group, device.Kind) && !o.is(settings.Group, device.ModelKind)) || spec == nil {
			continue
		}
		t := twinObject{Object: o, tree: wire.Manifest{"name": o.id().Name, "spec": spec}}
		if o.kind() == device.Kind { // addresses differ at every site, and would have each site checked anew
			spec = maps.Clone(spec)
			for _, protocol := range []string{"modbus", "snmp", "mqtt"} {
				if spec[protocol] != nil {
					spec[protocol] = wire.Manifest{}
				}
			}
			delete(spec, "intervalSeconds")
			delete(spec, "timeoutSeconds")
			delete(spec, "pauseMilliseconds")
			t.tree = wire.Manifest{"spec": spec}
		}
		for _, r := range substitute.References(t.tree) {
			if !r.Escaped && !wire.Untouched(o.Data) {
				t.variables = append(t.variables, r.Name)
			}
		}
		all = append(all, t)
	}
	return all
}

// twinSet is devices with the models that they may use.
type twinSet struct {
	devices []filledDevice
	models  map[string][]*device.Model // by name; nil for a model that cannot be checked here
	open    bool                       // there may be further models
}

type filledDevice struct {
	*Object
	spec device.Spec
}

// check treats every desired value as standing, because it comes from Git.
func (d filledDevice) check(m device.Model) []device.Problem {
	return append(d.spec.Check(m), d.spec.CheckStanding(m, func(string) bool { return true })...)
}

// excess finds the first device beyond a site's limit. That is only a warning, because the site drives the others.
func (s *twinSet) excess(site string) (f repo.Finding, found bool) {
	series := 0
	for i, d := range s.devices {
		if models := s.models[d.spec.Model]; len(models) > 0 && models[0] != nil {
			series += device.Series(models[0].Properties)
		}
		if series > device.MaxSeries {
			return d.Locate(nil, fmt.Sprintf("site %s will not read about %d of its %d devices: they have more than %d properties, counting two more for each device",
				site, len(s.devices)-i, len(s.devices), device.MaxSeries), "remove devices or properties"), true
		}
	}
	return f, false
}

// add fills in an object's variables. Without values, an object that has variables is left to the checks of the sites.
func (s *twinSet) add(t twinObject, values manifest.Values) {
	var asDevice struct{ Spec device.Spec }
	var asModel struct {
		Name string
		Spec device.Model
	}
	tree, err := any(t.tree), error(nil)
	if len(t.variables) > 0 {
		tree, err = wire.Fill(manifest.Copy(t.tree), values)
	}
	known := err == nil && (values != nil || len(t.variables) == 0) && !secrets.IsEncrypted(t.Data) &&
		!t.Unchecked && t.annotation(manifest.SchemaAnnotation) != "off" && manifest.Convert(tree, &asDevice) && manifest.Convert(tree, &asModel)
	switch {
	case t.kind() == device.Kind && known:
		s.devices = append(s.devices, filledDevice{t.Object, asDevice.Spec})
	case t.kind() == device.Kind:
	case known && len(asModel.Spec.Validate()) == 0:
		s.models[asModel.Name] = append(s.models[asModel.Name], &asModel.Spec)
	default:
		s.models[t.id().Name] = append(s.models[t.id().Name], nil)
		s.open = s.open || strings.Contains(t.id().Name, "${")
	}
}

// findings returns what is wrong with each device that fits none of the models of its name.
func (s *twinSet) findings() (all []repo.Finding) {
	for _, d := range s.devices {
		models := s.models[d.spec.Model]
		if len(models) == 0 && !s.open && d.spec.Model != "" {
			try := "add the DeviceModel to an app that the device's sites have"
			if meant := config.Nearest(d.spec.Model, slices.Sorted(maps.Keys(s.models))); meant != "" {
				try = "did you mean " + meant + "?"
			}
			all = append(all, d.Locate([]string{"spec", "model"}, "there is no DeviceModel "+d.spec.Model, try))
		}
		if len(models) == 0 || slices.ContainsFunc(models, func(m *device.Model) bool { return m == nil || len(d.check(*m)) == 0 }) {
			continue
		}
		for _, p := range d.check(*models[0]) {
			all = append(all, d.Locate(append([]string{"spec"}, p.Path...), p.Text, p.Remedy))
		}
	}
	return all
}

// checkDevices checks devices against their models: first for what is wrong at any site, and then for each site whose
// apps or relevant variables differ from those of the sites before it.
func (c *Commit) checkDevices() {
	incomplete := c.Incomplete || c.Fleet.Partial
	objects := map[*Variant][]twinObject{}
	anywhere := twinSet{models: map[string][]*device.Model{}, open: incomplete}
	for _, v := range c.Variants {
		for _, t := range twinObjectsOf(v) {
			objects[v] = append(objects[v], t)
			anywhere.add(t, nil)
		}
	}
	if len(objects) == 0 {
		return
	}
	told := map[string]bool{}
	isNew := func(f repo.Finding) bool {
		key := fmt.Sprint(f.File, f.Line, f.Key)
		defer func() { told[key] = true }()
		return !told[key]
	}
	for _, f := range anywhere.findings() {
		if isNew(f) {
			c.refuse(f)
		}
	}
	checked := map[string]bool{}
	for _, authors := range []bool{true, false} { // a warning about one site must not hide a refusal for another
		for _, s := range c.Sites {
			if s.Authored != authors || s.Adopted {
				continue
			}
			key := twinKey(s, objects)
			if checked[key] {
				continue
			}
			checked[key] = true
			twins := c.twinsAt(s, objects, incomplete)
			if f, found := twins.excess(s.Name); found && isNew(f) {
				c.warnOf(f)
			}
			for _, f := range twins.findings() {
				f.Text += " (at site " + s.Name + ")"
				switch {
				case !isNew(f):
				case authors:
					c.refuse(f)
				default:
					c.warnOf(f)
				}
			}
		}
	}
}

func twinKey(s *Site, objects map[*Variant][]twinObject) string {
	key := []byte(s.Lineup)
	for _, a := range s.Apps {
		for _, t := range objects[a.Variant] {
			for _, name := range t.variables {
				key = fmt.Appendf(key, "%v\x00", a.Values[name])
			}
		}
	}
	return string(key)
}

func (c *Commit) twinsAt(s *Site, objects map[*Variant][]twinObject, open bool) *twinSet {
	set := &twinSet{models: map[string][]*device.Model{}, open: open}
	for _, a := range s.Apps {
		var values manifest.Values
		if !a.Unfit && len(objects[a.Variant]) > 0 { // otherwise a value may be missing, which has been said
			values = a.allValues()
		}
		for _, t := range objects[a.Variant] {
			set.add(t, values)
		}
	}
	return set
}
