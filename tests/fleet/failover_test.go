package fleet_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	firstrelease "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// failoverWithin is the promise: from a fault to the end of a push through another replica.
const failoverWithin = 20 * time.Second

// replicas are two hubs on one database, and a user who pushes to them.
type replicas struct {
	hubs     [2]*hubProcess
	database string
	work     *worktree
}

// A frozen or partitioned leader and a restarted database. TestTwoHubs has the leader that freezes in a transaction.
func TestHubFailover(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	server := postgrestest.New(t)
	links := [2]*postgrestest.Link{server.Link(t), server.Link(t)}
	r := startReplicas(t, server, [2]string{links[0].URL("postgres"), links[1].URL("postgres")}, "")
	const sites = 4
	simulate(r.hubs[0], "sim", sites)
	r.work.commit("first", first())
	r.work.push()
	recovered := func(t *testing.T, h *hubProcess) {
		t.Helper()
		h.awaitOwn()
		awaitActive(h, r.pushThrough(t, h), sites)
	}
	t.Run("the leader freezes", func(t *testing.T) {
		leader, follower := r.roles(t)
		began := time.Now()
		resume := freeze(t, leader)
		r.wantUnreadyUntilLeading(t, follower, "the leader")
		r.pushInTime(t, follower, began)
		resume()
		recovered(t, leader)
	})
	t.Run("the leader freezes in a transaction", func(t *testing.T) { r.freezeInTransaction(t) })
	t.Run("a follower freezes in a transaction", func(t *testing.T) {
		leader, follower := r.roles(t)
		unlock := r.lock(t, `SELECT FROM objects WHERE kind = 'peer' AND body LIKE '%`+follower.listen+`"%' FOR UPDATE`)
		r.awaitBlocked(t, "SELECT body FROM objects")
		began := time.Now()
		resume := freeze(t, follower)
		unlock()
		eventually(t, 10*time.Second, "the leader saying that writes wait", func() error {
			return isUnready(leader, "has been waiting for the database")
		})
		r.pushInTime(t, leader, began)
		resume()
		recovered(t, follower)
	})
	t.Run("the leader is cut off from the database", func(t *testing.T) {
		leader, follower := r.roles(t)
		link := links[0]
		if leader == r.hubs[1] {
			link = links[1]
		}
		began := time.Now()
		link.Cut()
		defer link.Restore()
		wantUnready(t, leader, "database")
		r.wantUnreadyUntilLeading(t, follower, "leader")
		r.pushInTime(t, follower, began)
		link.Restore()
		recovered(t, leader)
	})
	for name, signal := range map[string]syscall.Signal{"restarts": syscall.SIGINT, "crashes": syscall.SIGQUIT} {
		t.Run("the database "+name, func(t *testing.T) {
			_, follower := r.roles(t)
			server.Stop(signal)
			for _, h := range r.hubs {
				wantUnready(t, h, "database")
			}
			server.Run(t)
			r.pushInTime(t, follower, time.Now())
			for _, h := range r.hubs {
				recovered(t, h)
			}
		})
	}
	t.Run("the leader stops", func(t *testing.T) {
		leader, follower := r.roles(t)
		began := time.Now()
		leader.stop(syscall.SIGTERM)
		r.pushInTime(t, follower, began)
	})
}

// A replica of the first release is not fenced, so a newer one must never take the lead from it.
func TestHubBesideAReleasedReplica(t *testing.T) {
	tier.Soak(t, 2*time.Minute, tier.FirstRelease)
	server := postgrestest.New(t)
	r := startReplicas(t, server, [2]string{server.URL("postgres"), server.URL("postgres")}, firstrelease.V01.Binary(t))
	released, newer := r.hubs[0], r.hubs[1]
	r.work.commit("first", first())
	r.pushThrough(t, newer)
	resume := freeze(t, released)
	for until := time.Now().Add(15 * time.Second); time.Now().Before(until); {
		wantUnready(t, newer, "")
	}
	resume()
	if leader, _ := r.roles(t); leader != released {
		t.Fatal("the newer replica has taken the lead")
	}
	r.pushThrough(t, newer)
	began := time.Now()
	released.stop(syscall.SIGTERM)
	r.pushInTime(t, newer, began)
}

func TestHubBehindPgBouncer(t *testing.T) {
	tier.Soak(t, 2*time.Minute, tier.Databases)
	server := postgrestest.New(t)
	for name, flags := range map[string][]string{"a replica": {"--secret-file", write(t, sharedSecret)}, "a single hub": nil} {
		t.Run(name+" refuses transaction mode", func(t *testing.T) {
			h := newHub(t, porttest.Reserve(t).String())
			database := server.BehindPgBouncer(t, "postgres", "pool_mode = transaction")
			_, said, err := h.try(append([]string{"hub", "--data-dir", h.dir, "--listen", h.address, "--datastore", database}, flags...)...)
			if err == nil || !strings.Contains(said, "transaction mode") || !strings.Contains(said, "pool_mode = session") {
				t.Errorf("%v\n%s", err, said)
			}
			t.Log(said)
		})
	}
	t.Run("replicas fail over in session mode", func(t *testing.T) {
		database := server.BehindPgBouncer(t, "postgres", "pool_mode = session", "default_pool_size = 50")
		r := startReplicas(t, server, [2]string{database, database}, "")
		r.work.commit("first", first())
		r.work.push()
		r.freezeInTransaction(t)
	})
}

const sharedSecret = "of both hubs, and of nobody else\n"

// startReplicas starts a hub on each URL of the server's database. The first leads, and runs firstBinary if that is set.
func startReplicas(t *testing.T, server *postgrestest.Server, databases [2]string, firstBinary string) *replicas {
	t.Helper()
	r, secret := &replicas{database: server.URL("postgres")}, write(t, sharedSecret)
	own := []string{porttest.Reserve(t).String(), porttest.Reserve(t).String()}
	front := balance(t, own...).listener.Addr().String()
	for i, listen := range own {
		h := newHub(t, front, "--datastore", databases[i], "--secret-file", secret, "--peer-url", "https://"+listen)
		h.listen, h.binary, firstBinary = listen, firstBinary, ""
		h.start()
		h.awaitOwn()
		r.hubs[i] = h
	}
	r.work = newWorktree(r.hubs[1], "ann")
	return r
}

// freezeInTransaction freezes the leader while it makes a release, with the row locked that every write needs.
func (r *replicas) freezeInTransaction(t *testing.T) {
	leader, follower := r.roles(t)
	unlock := r.lock(t, `SELECT FROM counters WHERE name = 'release' FOR UPDATE`)
	r.change()
	interrupted, remote := strings.TrimSpace(r.work.git("rev-parse", "HEAD")), r.remote(leader)
	pushed := make(chan string, 1)
	go func() {
		out, _ := r.work.try("push", remote, interrupted+":refs/heads/main") // what counts is what it says
		pushed <- out
	}()
	identity := r.awaitBlocked(t, "UPDATE counters")
	began := time.Now()
	resume := freeze(t, leader)
	unlock()
	r.wantUnreadyUntilLeading(t, follower, "")
	newest := r.pushInTime(t, follower, began)

	// Whatever the old leader does when it resumes, it does through connections with this name.
	for _, table := range []string{"kine", "shared_files", "objects", "sites", "site_desired", "counters"} {
		eventually(t, 10*time.Second, "the refusal of a write to "+table, func() error {
			err := execIn(t.Context(), r.database+"&application_name="+url.QueryEscape(identity), "DELETE FROM "+table+" WHERE false")
			if err == nil || !strings.Contains(err.Error(), "has lost its lease") { // the leader may end the connection first
				return fmt.Errorf("the database answers: %w", err)
			}
			return nil
		})
	}
	resume()
	if out := <-pushed; releaseName.MatchString(out) {
		t.Errorf("the old leader has made a release:\n%s", out)
	}
	leader.awaitOwn()
	if now, _ := r.roles(t); now != follower {
		t.Error("the old leader leads again")
	}
	releases := follower.kubectl("get", "releases", "-o", "jsonpath={range .items[*]}{.spec.commit} {.metadata.name} {end}")
	if strings.Count(releases, interrupted) > 1 || !strings.HasSuffix(releases, newest) {
		t.Errorf("%s is not the newest release, or commit %s has several: %s", newest, interrupted, releases)
	}
	r.pushThrough(t, leader) // which works only if the interrupted and the newest commit are both on the branch
}

func (r *replicas) change() {
	r.work.commit("a change", map[string]string{"shop/settings.yaml": settings(time.Now().String())})
}

func (r *replicas) remote(h *hubProcess) string {
	return strings.Replace(strings.TrimSpace(r.work.git("remote", "get-url", "hub")), h.address, h.listen, 1)
}

// pushThrough pushes a change to one replica, once, and returns the release.
func (r *replicas) pushThrough(t *testing.T, h *hubProcess) string {
	t.Helper()
	r.change()
	out, err := r.work.try("push", r.remote(h), "main")
	found := releaseName.FindStringSubmatch(out)
	if err != nil || found == nil {
		t.Fatalf("git push: %v\n%s", err, out)
	}
	return found[1]
}

func (r *replicas) pushInTime(t *testing.T, h *hubProcess, fault time.Time) string {
	t.Helper()
	release := r.pushThrough(t, h)
	took := time.Since(fault).Round(100 * time.Millisecond)
	t.Logf("from the fault to the end of a push: %s", took)
	// Beside other tests the machine may be too busy, and TCP alone would take hours.
	if limit := failoverWithin; took > 3*limit || (took > limit && tier.Long()) {
		t.Errorf("that is longer than %s", limit)
	}
	return release
}

// roles waits until both replicas are ready, and returns them by role.
func (r *replicas) roles(t *testing.T) (leader, follower *hubProcess) {
	t.Helper()
	for _, h := range r.hubs {
		h.awaitOwn()
	}
	if r.leads(t, r.hubs[0]) {
		return r.hubs[0], r.hubs[1]
	}
	return r.hubs[1], r.hubs[0]
}

func (r *replicas) leads(t *testing.T, h *hubProcess) bool {
	t.Helper()
	var row string
	noError(t, r.connect(t).QueryRow(t.Context(), `SELECT body FROM objects WHERE kind = 'lead'`).Scan(&row))
	return strings.Contains(row, h.listen+`"`)
}

// wantUnreadyUntilLeading checks a follower whose leader has failed. On a busy machine the takeover may come first.
func (r *replicas) wantUnreadyUntilLeading(t *testing.T, follower *hubProcess, reason string) {
	t.Helper()
	if err := isUnready(follower, reason); err != nil && !r.leads(t, follower) {
		t.Error(err)
	}
}

func (r *replicas) connect(t *testing.T) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), r.database)
	noError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// lock holds the rows that a query selects, to stop a replica in the middle of a transaction.
func (r *replicas) lock(t *testing.T, query string) (unlock func()) {
	t.Helper()
	conn := r.connect(t)
	if _, err := conn.Exec(t.Context(), "BEGIN; "+query); err != nil {
		t.Fatal(err)
	}
	return func() {
		if _, err := conn.Exec(t.Context(), "ROLLBACK"); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitBlocked waits until a statement that begins so waits for a lock, and returns its connection's name.
func (r *replicas) awaitBlocked(t *testing.T, statement string) (applicationName string) {
	t.Helper()
	conn := r.connect(t)
	eventually(t, time.Minute, "a replica blocked in "+statement, func() error {
		return conn.QueryRow(t.Context(), `SELECT application_name FROM pg_stat_activity
			WHERE wait_event_type = 'Lock' AND starts_with(query, $1)`, statement).Scan(&applicationName)
	})
	return applicationName
}

func execIn(ctx context.Context, database, statement string) error {
	conn, err := pgx.Connect(ctx, database)
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, statement)
	return errors.Join(err, conn.Close(ctx))
}

func freeze(t *testing.T, h *hubProcess) (resume func()) {
	t.Helper()
	process := h.cmd.Process
	noError(t, process.Signal(syscall.SIGSTOP))
	resume = func() { _ = process.Signal(syscall.SIGCONT) } // fails only if the process has ended
	t.Cleanup(resume)
	// The signal is asynchronous: until its last thread has stopped, the hub can still answer a readiness probe.
	noError(t, unix.Waitid(unix.P_PID, process.Pid, new(unix.Siginfo), unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil))
	return resume
}

// isUnready returns nil if a replica's /readyz refuses with a reason that contains this text.
func isUnready(h *hubProcess, reason string) error {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool(h.t, h.caFile())}}
	status, text, err := ask(&http.Client{Timeout: 30 * time.Second, Transport: transport}, http.MethodGet, "https://"+h.listen+"/readyz", "")
	if err == nil && (status != http.StatusServiceUnavailable || !strings.Contains(text, reason)) {
		err = fmt.Errorf("/readyz of %s answers %d %s", h.listen, status, text)
	}
	return err
}

func wantUnready(t *testing.T, h *hubProcess, reason string) {
	t.Helper()
	if err := isUnready(h, reason); err != nil {
		t.Error(err)
	}
}
