package cli_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli"
)

// call runs one command line of the client and returns the exit code, standard output and standard error.
func call(t *testing.T, args ...string) (code int, out, errs string) {
	t.Helper()
	var o, e strings.Builder
	code = cli.Main(t.Context(), cli.Streams{In: strings.NewReader(""), Out: &o, Err: &e}, append([]string{"atoll"}, args...))
	return code, o.String(), e.String()
}

func TestClient(t *testing.T) {
	for _, row := range []struct {
		line string
		code int
		want string
	}{
		{"--help", 0, "fleet"},
		{"version", 0, "(fleet client)"},
		{"--version", 0, "(fleet client)"},
		{"fleet site add store-0421 --help", 0, "--timezone"},
		{"fleet status --wach", 2, "-wach"},
		{"server --token x", 2, "full Linux binary"},
		{"fleet backup --to hub.backup", 2, "atoll hub backup"},
		{"fleet status --kubeconfig missing", 1, "atoll fleet login"},
	} {
		t.Run(row.line, func(t *testing.T) {
			if code, out, errs := call(t, strings.Fields(row.line)...); code != row.code || !strings.Contains(out+errs, row.want) {
				t.Errorf("exit code %d, want %d and %q\n%s%s", code, row.code, row.want, out, errs)
			}
		})
	}
}
