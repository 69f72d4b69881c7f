package fleet_test

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const databaseClaim = "shop/data-db-0"

// droppedTable is a restaurant, and a person at head office who may restore and nothing else.
type droppedTable struct {
	*restaurantShop
	desk, owner *person
	copies      hubBackups
	backup      string
	backedUp    time.Time
}

// TestShopRestoredFromHeadOffice drops a table, reads it at head office, restores the claim and changes back. The uplink
// fails and the leader dies during the download, and all servers lose power during a swap.
func TestShopRestoredFromHeadOffice(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.Restaurant)
	d := &droppedTable{copies: newHubBackups(t)}
	d.restaurantShop = openRestaurant(t, shopOptions{hubFlags: d.copies.flags(time.Minute, 2), editFiles: func(files map[string]string) {
		files["apps/settings/settings.yaml"] = strings.Replace(files["apps/settings/settings.yaml"], "@every 2m", "@every 1h", 1)
	}})
	d.restartLAN()
	d.hire()
	// The random rows make the download long enough to interrupt.
	d.sql(d.nodes[0], "create table if not exists bulk as select gen_random_uuid() from generate_series(1, 400000)")
	d.sql(d.nodes[0], "create table if not exists menu as select 'soup' dish")
	d.backedUp = time.Now()
	d.backup = regexp.MustCompile(`\d+-\d{8}T\d{6}Z`).FindString(d.says(d.desk, true, databaseClaim, "now"))
	d.sql(d.nodes[0], "drop table if exists menu")
	d.says(d.desk, true, d.backup+" +"+databaseClaim, "list")
	d.says(d.desk, true, "is intact", "verify", d.backup)
	d.says(d.desk, false, `(?s)loses all writes from .*add --yes`, "restore", databaseClaim, "--replace", "-m", "a test")

	dead := d.restoreThroughFaults()
	via := d.others(dead)[0]
	d.start(dead)
	d.wantMenu(via, true)
	setAside := d.lostSales()
	if len(setAside) == 0 || setAside[0].ended.Before(d.backedUp) {
		t.Errorf("the restored claim lacks %d sales; want those after the backup, and no other", len(setAside))
	}
	d.readAtHeadOffice()

	began := time.Now()
	d.follow("undo", databaseClaim).end()
	d.countOutages("the undo", began)
	d.wantMenu(via, false)
	d.wantBack(setAside)

	setAside = d.lostSales()
	d.awaitWhole()
	began = time.Now()
	again := d.follow("undo", databaseClaim)
	again.await("swapping its volume")
	d.kill(d.nodes...)
	d.start(d.nodes...)
	again.end()
	d.countOutages("the power cut", began)
	d.wantMenu(via, true)
	d.wantBack(setAside)

	d.says(d.desk, true, `(?s)\(undo\).* done +kept.*\(undo\).* done.*`+d.backup+`.* done`, "restores")
	d.says(d.desk, true, "Deleted the content", "discard", databaseClaim, "--yes", "-m", "a test")
	d.says(d.desk, false, "keeps no former content", "undo", databaseClaim, "--yes", "-m", "a test")
	if list := d.on(via, "volume", "list"); strings.Count(strings.TrimSpace(list), "\n") != 1 {
		t.Errorf("the site has other volumes than the claim's:\n%s", list)
	}
	d.hubSays(`(?s)restore of claim `+databaseClaim+` from backup `+d.backup+` ordered: a test.*desk`, "fleet", "site", "history", shopName)
	d.hubSays(`the volume restore of node \w+ has ended`, "fleet", "site", "history", shopName)
	d.hubSays(`db +healthy`, "fleet", "site", "show", shopName)
	var trail struct {
		Events []struct {
			Event, User string
			Facts       map[string]string
		}
	}
	noError(t, d.hubJSON("/ui/api/audit?site="+shopName, &trail))
	var events []string
	for _, e := range trail.Events {
		events = append(events, strings.TrimSpace(strings.Join([]string{e.User, e.Event, e.Facts["operation"]}, " ")))
	}
	for _, want := range []string{"desk session.open replace", "desk session.open undo", "owner site.backups.read", "desk session.open discard"} {
		if !slices.Contains(events, want) {
			t.Errorf("the audit trail lacks %q: %q", want, events)
		}
	}
}

// hire makes the users, and checks what each is refused.
func (d *droppedTable) hire() {
	url := relay(d.t, d.hub)
	d.desk, d.owner = newPerson(d.hub, url, "desk", "viewer", "region!=north"), newPerson(d.hub, url, "owner", "admin", "")
	guest := newPerson(d.hub, url, "guest", "viewer", "")
	d.hub.atoll("fleet", "user", "grant", "guest", "--role", "viewer", "--sessions", "restore", "--sites", "region=north")
	d.hub.atoll("fleet", "user", "grant", "desk", "--role", "viewer", "--sessions", "restore", "--sites", "region!=north")
	d.says(guest, true, "BACKUP", "list")
	d.says(guest, false, "no grant gives guest the role operator", "now")
	d.says(guest, false, "no grant gives guest the right restore", "restore", databaseClaim, "--replace", "--yes", "-m", "a test")
	d.says(d.desk, false, "keeps no former content", "discard", databaseClaim, "--yes", "-m", "a slip")
	d.hubSays("deletion of the former content of claim "+databaseClaim+" has failed", "fleet", "site", "history", shopName)
	d.says(d.desk, false, "the role admin", "fetch", databaseClaim, filepath.Join(d.t.TempDir(), "db"), "--key", d.key)
	if out, errs, err := d.desk.try("", "fleet", "ssh", "--reason", "a test", shopName+"/n1", "true"); err == nil || !strings.Contains(errs, "the right shell") {
		d.t.Errorf("the right to restore opens a shell: %s%s", out, errs)
	}
}

func backupsCommand(verb string, args ...string) []string {
	return append([]string{"fleet", "site", "backups", verb, shopName}, args...)
}

// says runs `atoll fleet site backups` once.
func (d *droppedTable) says(who *person, succeeds bool, pattern, verb string, args ...string) string {
	d.t.Helper()
	out, errs, err := who.try("", backupsCommand(verb, args...)...)
	d.logf("%s$ atoll %s\n%s%s", who.name, strings.Join(backupsCommand(verb, args...), " "), out, errs)
	if (err == nil) != succeeds || !regexp.MustCompile(pattern).MatchString(out+errs) {
		d.t.Errorf("the command ends with %v; want success: %t, and %s", err, succeeds, pattern)
	}
	return out
}

func (d *droppedTable) sql(via *lab.Node, statement string) (rows string) {
	d.t.Helper()
	eventually(d.t, 2*time.Minute, statement, func() (err error) {
		rows, err = via.Exec(d.t.Context(), "atoll", "kubectl", "-n", "shop", "exec", "deployment/till", "--", "/bin/till", statement)
		return err
	})
	return strings.TrimSpace(rows)
}

func (d *droppedTable) wantMenu(via *lab.Node, exists bool) {
	d.t.Helper()
	if got := d.sql(via, "select to_regclass('menu') is not null"); strings.HasSuffix(got, "t") != exists {
		d.t.Errorf("that the table exists is %q, want %t", got, exists)
	}
}

// wantBack fails unless the database again has all the sales that it lacked before a swap.
func (d *droppedTable) wantBack(setAside []sale) {
	d.t.Helper()
	for _, lost := range d.lostSales() {
		if slices.ContainsFunc(setAside, func(s sale) bool { return s.number == lost.number }) {
			d.t.Fatalf("sale %d of %s is in neither content", lost.number, lost.ended.UTC().Format(time.TimeOnly))
		}
	}
	d.logf("all %d sales that were set aside are back", len(setAside))
}

func (d *droppedTable) countOutages(what string, since time.Time) {
	d.t.Helper()
	d.awaitSelling()
	d.logf("%s: no sale at the till for %v, and no order for %v", what, d.sales.outages(since), d.clients["database"].outages(since))
}

// followed is a command of the desk that goes on.
type followed struct {
	t     *testing.T
	cmd   *exec.Cmd
	lines chan string
}

func (d *droppedTable) follow(verb string, args ...string) followed {
	ctx, cancel := context.WithCancel(d.t.Context())
	f := followed{d.t, d.desk.command(ctx, backupsCommand(verb, append(args, "--yes", "-m", "a test", "--timeout", "8m")...)...), make(chan string, 1000)}
	output, err := f.cmd.StdoutPipe()
	noError(d.t, err)
	f.cmd.Stderr = f.cmd.Stdout
	noError(d.t, f.cmd.Start())
	var reading sync.WaitGroup
	d.t.Cleanup(func() { cancel(); reading.Wait() })
	reading.Go(func() {
		defer close(f.lines)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			d.logf("%s: %s", verb, lines.Text())
			f.lines <- lines.Text()
		}
	})
	return f
}

func (f followed) await(pattern string) {
	f.t.Helper()
	for line := range f.lines {
		if regexp.MustCompile(pattern).MatchString(line) {
			return
		}
	}
	f.t.Fatalf("the command has ended without printing %s: %v", pattern, f.cmd.Wait())
}

func (f followed) end() {
	f.t.Helper()
	f.await("^The site trades")
	noError(f.t, f.cmd.Wait())
}

// restoreThroughFaults returns the server that it has switched off.
func (d *droppedTable) restoreThroughFaults() (dead *lab.Node) {
	dead = d.leader()
	noError(d.t, d.site.ShapeWAN(lab.Shape{To: lab.Quality{BitsPerSecond: 8e6}}))
	began := time.Now()
	restore := d.follow("restore", databaseClaim, "--replace", "--backup", d.backup)
	restore.await(`: [3-8]0%`)
	d.countOutages("the download", began)
	noError(d.t, d.site.CutWAN())
	began = time.Now()
	d.kill(dead)
	d.says(d.owner, true, d.backup+" +"+databaseClaim, "list", "--key", d.key)
	d.fetchFromHub()
	d.countOutages("the leader's death", began)

	began = time.Now()
	noError(d.t, errors.Join(d.site.HealWAN(), d.site.ShapeWAN(lab.Shape{})))
	restore.end()
	d.countOutages("the restore", began)
	var logs string
	for _, n := range d.others(dead) {
		log, err := n.Logs()
		noError(d.t, err)
		logs += log
	}
	line := regexp.MustCompile(`volume restored.*`).FindString(logs)
	if d.logf("%s", line); !regexp.MustCompile(`packsKept=[1-9]`).MatchString(line) {
		d.t.Error("the new leader has downloaded everything again")
	}
	return dead
}

func (d *droppedTable) fetchFromHub() {
	dir := filepath.Join(d.t.TempDir(), "db")
	d.says(d.owner, true, "holds claim "+databaseClaim, "fetch", databaseClaim, dir, "--key", d.key, "--backup", d.backup)
	if _, err := os.Stat(filepath.Join(dir, "pg", "PG_VERSION")); err != nil {
		d.t.Error(err)
	}
}

// readAtHeadOffice follows "Somebody dropped a table" in docs/site/databases.md, from the hub's own backup, and without
// root or a login.
func (d *droppedTable) readAtHeadOffice() {
	d.hub.awaitHubBackup(d.backedUp.Add(15*time.Second), true)
	servers, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	noError(d.t, err)
	home, err := os.MkdirTemp("", "laptop")
	noError(d.t, err)
	defer func() { noError(d.t, os.RemoveAll(home)) }()
	const nobody = 65534
	prepare := exec.Command("sh", "-ec", `cp -r "$1"/site-backups "$3"; cp "$2" "$3"/owner.txt; chown -R 65534 "$3"`, "sh", d.copies.dir, d.key, home)
	if out, err := prepare.CombinedOutput(); err != nil {
		d.t.Fatalf("%v: %s", err, out)
	}
	read := exec.CommandContext(d.t.Context(), "sh", "-ec", `
		"$1" fleet site backups fetch "$2" "$3" db --key owner.txt --backup "$4" --from .
		chmod 700 db/pg && rm -f db/pg/postmaster.pid
		pg_ctl -D db/pg -l log -o "-k $PWD -c listen_addresses=" start || { cat log; exit 1; }
		trap 'pg_ctl -D db/pg stop' EXIT
		pg_dump -h "$PWD" -U postgres --table menu`, "sh", binary(d.t), shopName, databaseClaim, d.backup)
	read.Dir, read.Env = home, []string{"HOME=" + home, "PATH=" + servers[len(servers)-1] + ":/usr/bin:/bin"}
	read.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	out, err := read.CombinedOutput()
	if d.logf("at head office:\n%s", out); err != nil || !strings.Contains(string(out), "\nsoup\n") {
		d.t.Errorf("the table cannot be read from the backup: %v", err)
	}
}

// TestShopRestoresAClaimFromGit restores, on a single server, a Deployment's claim of the default class. The fleet agent
// applies that claim, and must neither replace it with an empty one nor warn of one.
func TestShopRestoresAClaimFromGit(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true, oneNode: true, editFiles: func(files map[string]string) {
		before, rest, _ := strings.Cut(files["apps/db/db.yaml"], "  volumeClaimTemplates:")
		_, service, _ := strings.Cut(rest, "---")
		files["apps/db/db.yaml"] = strings.NewReplacer("StatefulSet", "Deployment", "serviceName: db", "strategy: {type: Recreate}").Replace(before) +
			"      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]\n---" + service +
			"---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\n" +
			"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 512Mi}}}\n"
	}})
	d, node := &droppedTable{restaurantShop: &restaurantShop{shop: s}}, s.nodes[0]
	d.sql(node, "create table if not exists menu as select 'soup' dish")
	backup := s.backUpNow(node)
	d.sql(node, "drop table if exists menu")
	for _, step := range []struct {
		args []string
		menu bool
	}{{[]string{"restore", "--replace", "--backup", backup}, true}, {[]string{"undo"}, false}} {
		began := time.Now()
		s.logf("%s", s.on(node, slices.Concat([]string{"backup"}, step.args, []string{"--yes", "shop/data"})...))
		s.awaitSelling()
		s.logf("no sale for %v", s.sales.outages(began))
		d.wantMenu(node, step.menu)
	}
	s.wantText(s.on(node, "status"), "is kept as volume restored-")
	s.hubSays(`db +healthy`, "fleet", "site", "show", shopName)
	if shown := s.hub.atoll("fleet", "site", "show", shopName); strings.Contains(shown, "empty volume") {
		t.Error(shown)
	}
	s.hubSays(shopName+` +complete`, "fleet", "site", "backups", "check", shopName)
}
