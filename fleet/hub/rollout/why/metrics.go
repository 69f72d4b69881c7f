package why

import "strings"

// metrics lists the figures of one app's metric rules, or of all if app is "", unless the answer has quoted them
// already. The dashboard does without, because its table of apps shows them.
func (f *facts) metrics(app, answer string) (text string) {
	for _, st := range f.reported {
		figures := st.WithoutWarning().Text
		if st.Metrics() != "" && (app == "" || app == st.Name) && !strings.Contains(answer, st.Name+": "+figures) {
			text += "\n" + st.Name + ": " + figures
		}
	}
	return text
}
