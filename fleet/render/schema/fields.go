package schema

import "slices"

// along returns the schemas from a kind down to a path. The last one is nil if the kind or the field is not known.
func (k *Kinds) along(apiVersion, name string, path []string) []*Schema {
	kind := k.Lookup(apiVersion, name)
	if kind == nil {
		return []*Schema{nil}
	}
	c, all := checker{kinds: k}, []*Schema{kind.Schema}
	for _, key := range path {
		switch parent := c.resolve(all[len(all)-1]); {
		case parent.Items != nil:
			all = append(all, parent.Items)
		case parent.Additional != nil:
			all = append(all, parent.Additional.Schema)
		default:
			all = append(all, parent.Properties[key])
		}
	}
	return all
}

func (k *Kinds) at(apiVersion, name string, path []string) *Schema {
	all := k.along(apiVersion, name, path)
	return all[len(all)-1]
}

// IsQuantity reports whether objects of a kind have a resource quantity at a path.
func (k *Kinds) IsQuantity(apiVersion, name string, path []string) bool {
	s := k.at(apiVersion, name, path)
	return s != nil && s.Ref == quantity
}

// IsText reports whether a field of a kind takes text, and no number or boolean.
func (k *Kinds) IsText(apiVersion, name string, path []string) bool {
	s := k.at(apiVersion, name, path)
	return s != nil && s.Type == "string" && !s.IntOrText && s.Format != "int-or-string"
}

// IsFreeText reports whether the schema of a custom kind takes any text at a path, or says nothing about the field.
func (k *Kinds) IsFreeText(apiVersion, name string, path []string) bool {
	all := k.along(apiVersion, name, path)
	if slices.ContainsFunc(all, func(s *Schema) bool { return s != nil && len(s.Rules)+len(s.Keys) > 0 }) {
		return false
	}
	s := all[len(all)-1]
	return s == nil || (s.Type == "string" && s.Format == "" && s.Pattern == "" && len(s.Enum) == 0 && s.MinLength == nil && s.MaxLength == nil)
}
