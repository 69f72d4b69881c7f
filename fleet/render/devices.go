package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/substitute"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/config"
)

// deviceProblems runs the site's validator on a Device or a DeviceModel that has passed its schema.
func (w *work) deviceProblems(o *object, filled map[string]any, g guesses) (problems []schema.Problem) {
	var found []device.Problem
	var spec device.Spec
	var model device.Model
	if o.is(settings.Group, device.Kind) && convert(filled["spec"], &spec) {
		found = spec.Validate()
	} else if o.is(settings.Group, device.ModelKind) && convert(filled["spec"], &model) {
		found = model.Validate()
	}
	for _, p := range model.Warnings() {
		w.warnOf(o.finding(append([]string{"spec"}, p.Path...), p.Text, p.Remedy))
	}
	for _, p := range found {
		if problem := (schema.Problem{Path: append([]string{"spec"}, p.Path...), Text: p.Text, Try: p.Remedy}); !g.in(problem) || len(p.Path) == 0 {
			problems = append(problems, problem)
		}
	}
	return problems
}

// explainDeviceAddress replaces the schema's regular expression for an address with words.
func explainDeviceAddress(o *object, problems []schema.Problem) []schema.Problem {
	for i, p := range problems {
		value, mismatch := p.PatternMismatch()
		if mismatch && o.is(settings.Group, device.Kind) && strings.HasSuffix(p.Key(), ".address") {
			problems[i].Text, problems[i].Try = value+", must be HOST or HOST:PORT", device.AddressRemedy
		}
	}
	return problems
}

// twinObject is a Device or a DeviceModel, reduced to what has to fit between the two.
type twinObject struct {
	*object
	tree      map[string]any // name and spec, without a device's address
	variables []string       // that tree uses
}

func twinObjectsOf(v *variant) (all []twinObject) {
	for _, o := range v.objects {
		spec, _ := o.data["spec"].(map[string]any)
		if (!o.is(settings.Group, device.Kind) && !o.is(settings.Group, device.ModelKind)) || spec == nil {
			continue
		}
		t := twinObject{object: o, tree: map[string]any{"name": o.id().Name, "spec": spec}}
		if o.kind() == device.Kind { // addresses differ at every site, and would have each site checked anew
			spec = maps.Clone(spec)
			for _, protocol := range []string{"modbus", "snmp", "mqtt"} {
				if spec[protocol] != nil {
					spec[protocol] = map[string]any{}
				}
			}
			delete(spec, "intervalSeconds")
			delete(spec, "timeoutSeconds")
			delete(spec, "pauseMilliseconds")
			t.tree = map[string]any{"spec": spec}
		}
		for _, r := range substitute.References(t.tree) {
			if !r.Escaped && !wire.Untouched(o.data) {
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
	*object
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
			return d.finding(nil, fmt.Sprintf("site %s will not read about %d of its %d devices: they have more than %d properties, counting two more for each device",
				site, len(s.devices)-i, len(s.devices), device.MaxSeries), "remove devices or properties"), true
		}
	}
	return f, false
}

// add fills in an object's variables. Without values, an object that has variables is left to the checks of the sites.
func (s *twinSet) add(t twinObject, values map[string]any) {
	var asDevice struct{ Spec device.Spec }
	var asModel struct {
		Name string
		Spec device.Model
	}
	tree, err := any(t.tree), error(nil)
	if len(t.variables) > 0 {
		tree, err = wire.Fill(deepCopy(t.tree), values)
	}
	known := err == nil && (values != nil || len(t.variables) == 0) && !secrets.IsEncrypted(t.data) &&
		!t.unchecked && t.annotation(SchemaAnnotation) != "off" && convert(tree, &asDevice) && convert(tree, &asModel)
	switch {
	case t.kind() == device.Kind && known:
		s.devices = append(s.devices, filledDevice{t.object, asDevice.Spec})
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
			all = append(all, d.finding([]string{"spec", "model"}, "there is no DeviceModel "+d.spec.Model, try))
		}
		if len(models) == 0 || slices.ContainsFunc(models, func(m *device.Model) bool { return m == nil || len(d.check(*m)) == 0 }) {
			continue
		}
		for _, p := range d.check(*models[0]) {
			all = append(all, d.finding(append([]string{"spec"}, p.Path...), p.Text, p.Remedy))
		}
	}
	return all
}

// checkDevices checks devices against their models: first for what is wrong at any site, and then for each site whose
// apps or relevant variables differ from those of the sites before it.
func (w *work) checkDevices() {
	if w.renderer.Accepted {
		return
	}
	incomplete := w.incomplete || w.fleet.Partial
	objects := map[*variant][]twinObject{}
	anywhere := twinSet{models: map[string][]*device.Model{}, open: incomplete}
	for _, v := range w.variants {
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
			w.add(f)
		}
	}
	checked := map[string]bool{}
	for _, authors := range []bool{true, false} { // a warning about one site must not hide a refusal for another
		for _, s := range w.sites {
			if w.authors(s) != authors || s.adopted {
				continue
			}
			key := twinKey(s, objects)
			if checked[key] {
				continue
			}
			checked[key] = true
			twins := w.twinsAt(s, objects, incomplete)
			if f, found := twins.excess(s.name); found && isNew(f) {
				w.warnOf(f)
			}
			for _, f := range twins.findings() {
				if f.Text += " (at site " + s.name + ")"; !isNew(f) {
					continue
				} else if authors {
					w.add(f)
				} else {
					w.warnOf(f)
				}
			}
		}
	}
}

func twinKey(s *place, objects map[*variant][]twinObject) string {
	key := []byte(s.lineup)
	for _, a := range s.apps {
		for _, t := range objects[a.v] {
			for _, name := range t.variables {
				key = fmt.Appendf(key, "%v\x00", a.values[name])
			}
		}
	}
	return string(key)
}

func (w *work) twinsAt(s *place, objects map[*variant][]twinObject, open bool) *twinSet {
	set := &twinSet{models: map[string][]*device.Model{}, open: open}
	for _, a := range s.apps {
		var values map[string]any
		if a.unfit == nil && len(objects[a.v]) > 0 { // otherwise a value may be missing, which has been said
			values = w.valuesAt(a)
		}
		for _, t := range objects[a.v] {
			set.add(t, values)
		}
	}
	return set
}
