package backup_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/checktest"
	contract "github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
	"github.com/atollhq/atoll/pkg/cli/backup"
)

var must = checktest.NoError

// run returns all that the command prints, its error included.
func run(t *testing.T, args ...string) string {
	var out bytes.Buffer
	command := backup.Command(backup.Env{Out: &out, Err: &out, StatusSocket: filepath.Join(t.TempDir(), "none")})
	if err := (&cli.App{Commands: []*cli.Command{command}}).RunContext(t.Context(), append([]string{"atoll", "backup"}, args...)); err != nil {
		remedy.Fprint(&out, err)
	}
	return out.String()
}

func newKey(t *testing.T) (*age.X25519Identity, string) {
	key, err := age.GenerateX25519Identity()
	must(t, err)
	file := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(file, []byte(key.String()+"\n"), 0o600))
	return key, file
}

func saveSnapshot(t *testing.T, dir string, site, owner *age.X25519Identity, content string) (id string) {
	key, ctx := contract.DeriveKey(site), t.Context()
	round, err := repository.Open(contract.Dir(filepath.Join(dir, contract.Subdirectory)), key, "").Begin(ctx)
	must(t, err)
	ticket, err := contract.Ticket{Key: key}.Seal([]age.Recipient{owner.Recipient()})
	must(t, err)
	must(t, round.PutTicket(ctx, ticket))
	c, err := round.Save(ctx, repository.SnapshotStream, repository.FileView(strings.NewReader(content), int64(len(content))), time.Now())
	must(t, err)
	_, err = round.Commit(ctx, repository.Backup{Time: time.Now(), Snapshot: &c})
	must(t, err)
	return key.ID()
}

func TestFetch(t *testing.T) {
	dir := t.TempDir()
	owner, ownerFile := newKey(t)
	burned, burnedFile := newKey(t)
	blank, _ := newKey(t)
	_, strangerFile := newKey(t)
	expect := func(content, output string, args ...string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "site.atollsnap")
		out := run(t, append(append([]string{"fetch", "--dir", dir}, args...), file)...)
		if got, err := os.ReadFile(file); string(got) != content || os.IsNotExist(err) != (content == "") || !strings.Contains(out, output) {
			t.Errorf("%v writes %q and prints %s", args, got, out)
		}
	}
	expect("", "holds no backups", "--key", ownerFile)
	id := saveSnapshot(t, dir, burned, owner, "sales")
	expect("sales", "snapshot, taken", "--key", ownerFile)
	expect("", "encrypted for another key", "--key", strangerFile)
	expect("", "no such backup", "--key", ownerFile, "--backup", "../ticket")
	saveSnapshot(t, dir, blank, owner, "empty")
	expect("", "several repositories", "--key", ownerFile)
	expect("sales", "", "--key", ownerFile, "--repository", id)
	expect("sales", "", "--key", burnedFile)
	if out := run(t, "fetch", "--dir", dir, "--key", burnedFile, ownerFile); !strings.Contains(out, "file exists") {
		t.Errorf("an existing file: %s", out)
	}
}

func TestMistakes(t *testing.T) {
	for line, want := range map[string]string{
		"restore ledger":                          "NAMESPACE/CLAIM",
		"restore shop/ledger":                     "either --to NEW-CLAIM or --replace",
		"restore --to x --replace shop/ledger":    "either --to NEW-CLAIM or --replace",
		"restore shop/ledger --replace":           "after the flags",
		"restore --backup= --replace shop/ledger": "--backup is empty",
		"now shop/ledger":                         "unexpected argument",
		"list":                                    "on a server of the site",
		"fetch site.atollsnap":                    "--key",
	} {
		if out := run(t, strings.Fields(line)...); !strings.Contains(out, want) {
			t.Errorf("%s prints %s", line, out)
		}
	}
}
