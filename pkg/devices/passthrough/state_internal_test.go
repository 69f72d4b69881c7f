package passthrough

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestAssign(t *testing.T) {
	// A step lists devices as ID@PORT. want is the last step's devices by slot; a pod has a claim on scanner-1.
	for name, row := range map[string]struct {
		steps []string
		want  string
	}{
		"ports are swapped":               {[]string{"a@1 b@2", "b@1 a@2"}, "0=a@2 1=b@1"},
		"the first is unplugged":          {[]string{"a@1 b@2", "b@2"}, "1=b@2"},
		"identical devices stay":          {[]string{"x@2", "x@2 x@3", "x@1 x@2 x@3"}, "0=x@2 1=x@3 2=x@1"},
		"an identical device moves":       {[]string{"x@1 x@2", "x@0 x@1"}, "0=x@1 1=x@0"},
		"a spare goes to the waiting pod": {[]string{"a@1 b@2", "", "c@3"}, "1=c@3"},
		"a spare displaces nobody":        {[]string{"a@1 b@2", "c@0 b@2"}, "0=c@0 1=b@2"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "devices.json")
			var assigned map[string]device
			for _, step := range row.steps {
				s := checktest.Must(loadState(file)) // as after a reboot
				var devices []device
				for field := range strings.FieldsSeq(step) {
					id, port, _ := strings.Cut(field, "@")
					devices = append(devices, device{class: "scanner", id: id, port: port})
				}
				assigned = s.assign(devices)
				s.Claims["uid"] = claim{Slots: []string{"scanner-1"}}
				checktest.NoError(t, s.save(file))
			}
			var got []string
			for _, slot := range slices.Sorted(maps.Keys(assigned)) {
				got = append(got, strings.TrimPrefix(slot, "scanner-")+"="+assigned[slot].id+"@"+assigned[slot].port)
			}
			wantEqual(t, strings.Join(got, " "), row.want)
		})
	}
}
