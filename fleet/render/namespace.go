package render

import "github.com/atollhq/atoll/fleet/render/repo"

func (w *work) setNamespace(v *variant, o *object) {
	app := v.app
	m := o.metadata()
	if m == nil {
		m = map[string]any{}
		o.data["metadata"] = m
	}
	apiVersion, _ := o.data["apiVersion"].(string)
	k := w.kinds.Lookup(apiVersion, o.kind())
	namespace, _ := m["namespace"].(string)
	switch {
	case k == nil && (o.unchecked || definedElsewhere(app, o) || (app.Team != nil && o.annotation(SchemaAnnotation) == "off")):
		if o.unchecked = true; namespace == "" { // the site takes it away if the kind has none
			m["namespace"] = app.Namespace
		}
	case k == nil:
		if w.incomplete && v.missing == "" && namespace == "" && o.annotation(SchemaAnnotation) != "off" {
			v.missing = "whether " + o.kind() + " has a namespace is not known until all apps can be rendered"
		}
	case k.Namespaced && namespace == "":
		m["namespace"] = app.Namespace
	case !k.Namespaced && namespace != "":
		if app.Engine == repo.Raw {
			w.warnOf(o.finding([]string{"metadata", "namespace"}, "is ignored: a "+o.kind()+" has no namespace", "remove the key"))
		}
		delete(m, "namespace")
	}
}
