package cli_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli"
)

func TestPlanAsMarkdown(t *testing.T) {
	const example = "../../manifests/examples/fleet"
	empty := t.TempDir()
	for _, row := range []struct {
		args []string
		code int
		want string // in standard output; "" for no output
	}{
		{[]string{example}, 0, "| `pos` | new | 3 |"},
		{[]string{"--against", example, example}, 0, "Unchanged: "},
		{[]string{empty}, 3, "### atoll plan: the commit is refused"},
		{[]string{"--against", empty, example}, 3, "### atoll plan: the base of the comparison is refused"},
		{[]string{"--trusted", example}, 2, ""},
		{[]string{"--hub", "--against", example, example}, 2, ""},
		{[]string{"--hub", "--kubeconfig", empty + "/none", example}, 1, ""},
	} {
		var out, errs bytes.Buffer
		code := cli.Main(t.Context(), cli.Streams{Out: &out, Err: &errs}, append([]string{"atoll", "fleet", "plan", "-o", "markdown"}, row.args...))
		if code != row.code || !strings.Contains(out.String(), row.want) || (row.want == "" && out.Len() > 0) {
			t.Errorf("%v: exit %d\n%s%s", row.args, code, &out, &errs)
		}
	}
}
