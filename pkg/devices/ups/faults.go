package ups

// fault is a status flag of NUT that means that the UPS may not protect the site. Its text is stored on the Node.
type fault struct{ flag, text, remedy string }

// faults are in the order of their urgency.
func faults() []fault {
	return []fault{
		{"OFF", "the UPS supplies no power", "switch the UPS's output on, and check that the nodes are plugged into it"},
		{"BYPASS", "the UPS is on bypass, so its battery protects nothing", "take the UPS off bypass; its display says whether an overload or a fault has put it there"},
		{"OVER", "the UPS is overloaded", "unplug from the UPS what need not outlast a power cut"},
		{"DISCHRG", "the UPS discharges although it reports mains; if that is an outage, set onlinedischarge in ups.conf", "check the UPS's mains plug and the fuse"},
		{"RB", "the UPS needs a new battery", "replace the battery"},
	}
}

// Remedy returns the advice for the text of a State's Fault, which may be another node's.
func Remedy(text string) string {
	for _, f := range faults() {
		if f.text == text {
			return f.remedy
		}
	}
	return "check the UPS and its data cable, LISTEN in upsd.conf, and spec.ups of the SiteSettings"
}
