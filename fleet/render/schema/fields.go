package schema

// IsQuantity reports whether objects of a kind have a resource quantity at a path.
func (k *Kinds) IsQuantity(apiVersion, name string, path []string) bool {
	kind := k.Lookup(apiVersion, name)
	if kind == nil {
		return false
	}
	c, s := checker{kinds: k}, kind.Schema
	for _, key := range path {
		switch parent := c.resolve(s); {
		case parent.Items != nil:
			s = parent.Items
		case parent.Additional != nil:
			s = parent.Additional.Schema
		default:
			s = parent.Properties[key]
		}
	}
	return s != nil && s.Ref == quantity
}
