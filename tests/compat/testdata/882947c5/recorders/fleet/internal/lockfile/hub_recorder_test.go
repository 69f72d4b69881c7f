package lockfile

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderLock(t *testing.T) {
	sum := func(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }
	data, err := Lock{
		Charts: []Chart{{ChartRef{"https://charts.example", "till", "1.x"}, "1.2.3", "https://charts.example/till-1.2.3.tgz", sum("a")}},
		Git:    []Git{{GitRef{"https://git.example/base", "main"}, strings.Repeat("b", 40), sum("c")}},
		Files:  []File{{"https://files.example/crds.yaml", sum("d")}},
	}.Encode()
	recorder.Must(t, err)
	recorder.Save(t, "cli/"+Name, data)
}
