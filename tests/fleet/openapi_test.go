package fleet_test

import (
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// pastOutage gives every site a history that begins at ?1, with an outage of ten minutes. Live events would not give
// exact figures.
const pastOutage = `WITH e(minute, kind, subject, state) AS (VALUES
		(0, 'verdict', '', 'CanTrade'), (20, 'device', 'fridge', ''), (25, 'node', 'n1', ''),
		(30, 'verdict', 'CheckFailed', 'CannotTrade'), (40, 'verdict', '', 'CanTrade'))
	INSERT INTO site_events (site, at, id, origin, kind, subject, state, note, actor)
	SELECT s.id, ?1 + e.minute * 60000, e.minute + 1, e.kind = 'verdict', e.kind, e.subject, e.state, '', ''
	FROM sites s CROSS JOIN e`

func TestGeneratedClient(t *testing.T) {
	tier.CI(t, 30*time.Second, tier.OpenAPI)
	modules, dir := checktest.Must(filepath.Abs("../../out/openapi/node_modules")), t.TempDir()
	if _, err := os.Stat(modules); err != nil {
		t.Skip("needs oazapfts: scripts/deps openapi")
	}
	node := func(env []string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "node", args...)
		var errs strings.Builder
		cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &errs
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("node %v: %v\n%s%s", args, err, out, &errs)
		}
		return string(out)
	}
	description := checktest.Must(filepath.Abs("../../docs/reference/openapi.json"))
	program := checktest.Must(os.ReadFile("testdata/openapi_client.ts"))
	noError(t, os.WriteFile(filepath.Join(dir, "main.ts"), program, 0o600))
	noError(t, os.Symlink(modules, filepath.Join(dir, "node_modules")))
	node(nil, "-e", `require("@apidevtools/swagger-parser").validate(process.argv[1])`, description)
	node(nil, "node_modules/.bin/oazapfts", description, "hub.ts")
	node(nil, "node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "commonjs", "main.ts")

	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	simulate(h, "shop", 2)
	w := newWorktree(h, "ann")
	w.commit("first", first())
	awaitActive(h, w.push(), 2)
	site := strings.Fields(h.atoll("fleet", "site", "list", "-o", "name"))[0]
	token := h.atoll("fleet", "user", "create", "ann") // newWorktree has bound a role to this user

	since := time.Now().Add(-2 * time.Hour).Truncate(time.Second)
	db := checktest.Must(sql.Open("sqlite", "file:"+filepath.Join(h.dir, "sites.db")+"?_pragma=busy_timeout(60000)"))
	_, err := db.Exec(pastOutage, since.UnixMilli())
	noError(t, err)
	noError(t, db.Close())

	got := node([]string{
		"NODE_EXTRA_CA_CERTS=" + h.caFile(), "HUB=" + h.url(), "TOKEN=" + token, "SITE=" + site,
		"SINCE=" + since.Format(time.RFC3339), "UNTIL=" + since.Add(time.Hour).Format(time.RFC3339),
	}, "main.js")
	want := "anonymous: 401 log in: atoll fleet login\n" +
		"page: CanTrade, CannotTrade\n" +
		"page: fridge, CanTrade\n" +
		site + ": up 3000 s, down 600 s, CheckFailed\n"
	if got != want {
		t.Errorf("the client printed\n%swant\n%s", got, want)
	}
}
