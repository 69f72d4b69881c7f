package statuspage

import (
	"github.com/atollhq/atoll/internal/prose"
)

// maxDeviceRows keeps the page usable on a phone.
const maxDeviceRows = 40

// Device is a fridge, a meter or the like.
type Device struct {
	Name, Readings string
	Alarm          string // which limits are exceeded
	// At most one of these is set.
	Silent, Faulty, Starting bool
}

// deviceRows words the devices, which come with problems first. Alarms and silence are also notices, which stand at the
// top of the page.
func deviceRows(devices []Device) (rows []Row, notices []string) {
	var alarming, silent []string
	for _, d := range devices {
		row := Row{Name: d.Name, Where: d.Readings, Statement: Statement{Tone: Good, Text: "Working"}}
		switch {
		case d.Silent:
			row.Statement, row.Where = Statement{Caution, "No answer", "Check that it is switched on and connected."}, ""
			silent = append(silent, d.Name)
		case d.Faulty:
			row.Statement = Statement{Caution, "Has a fault", "Tell support."}
		case d.Starting:
			row.Statement = Statement{Tone: Unsure, Text: "No reading yet"}
		}
		if d.Alarm != "" {
			if row.Statement = (Statement{Bad, "Alarm", "Its " + d.Alarm + "."}); d.Silent {
				row.More = "It does not answer. When it last did: " + d.Alarm + "."
			}
			alarming = append(alarming, d.Name)
		}
		rows = append(rows, row)
	}
	if len(alarming) > 0 {
		notices = append(notices, "Alarm: check "+prose.List(alarming)+" now. The readings are under Devices.")
	}
	if len(silent) > 0 {
		notices = append(notices, "There is no answer from "+prose.List(silent)+", so no alarm would be raised. Check by hand.")
	}
	if more := len(rows) - maxDeviceRows; more > 0 {
		rows = append(rows[:maxDeviceRows], Row{Name: prose.Count(more, "more device"), Statement: Statement{Tone: Unsure, Text: "None worse than these"}})
	}
	return rows, notices
}
