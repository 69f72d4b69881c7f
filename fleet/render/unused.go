package render

// unusedVariants lets a parent hub see that a commit changes an app which only its regions' sites run.
func (w *work) unusedVariants() (unused []Variant) {
	for _, v := range w.variants {
		if v.inUse || v.missing != "" || v.made != nil {
			continue
		}
		_, digest, err := w.bundle(v)
		if err == nil { // the hub that needs the variant reports the error
			unused = append(unused, Variant{App: v.app.Name, Name: v.name(), Digest: digest, Key: v.key()})
		}
	}
	return unused
}
