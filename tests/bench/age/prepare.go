package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/tests/bench/gauge"
)

const (
	first        = "r-000001"
	keyPrefix    = "/hub/fleet.atoll.dev/"
	keptRollouts = 100
)

// prepare makes two stopped hubs below dir. The new one has had one push. The aged one is a copy, into whose repository
// and databases the later releases are written directly, as copies of what the hub stored for the first.
func prepare(ctx context.Context, s settings, dir string) error {
	partial := dir + ".part"
	young, aged := &hub{binary: s.atoll, dir: filepath.Join(partial, "new")}, &hub{dir: filepath.Join(partial, "aged")}
	if err := errors.Join(os.RemoveAll(partial), os.MkdirAll(young.workDir(), 0o700)); err != nil {
		return err
	}
	err := young.pushFirst(ctx, s.apps)
	young.stop()
	if err != nil {
		return err
	}
	if err := copyDir(ctx, young.dir, aged.dir); err != nil {
		return err
	}
	commits, err := aged.addCommits(ctx, s)
	if err != nil {
		return err
	}
	if err := aged.addReleases(ctx, commits); err != nil {
		return err
	}
	return os.Rename(partial, dir)
}

func (h *hub) pushFirst(ctx context.Context, apps int) error {
	if err := h.start(ctx); err != nil {
		return err
	}
	create := exec.CommandContext(ctx, h.binary, "fleet", "user", "create", "bench", "--group", "system:masters")
	create.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+filepath.Join(h.dataDir(), "admin.kubeconfig"))
	token, err := create.Output()
	if err != nil {
		return fmt.Errorf("create a user: %w", err)
	}
	errs := []error{os.WriteFile(h.tokenFile(), token, 0o600), h.write("fleet.yaml", "fleet: 1\nkubernetes: \"1.36\"\nnamespace: default\n")}
	for i := range apps {
		errs = append(errs, h.write("apps/"+appName(i)+"/app.yaml", "description: "+appName(i)+"\n"), h.write(appFile(i), gauge.App(appName(i), "v1", 2)))
	}
	return errors.Join(errors.Join(errs...), h.git(ctx, "init", "-q", "-b", "main"), h.push(ctx, 0, "v1"), h.awaitQuiet(ctx))
}

// addCommits adds a commit and a tag for each further release, and returns all commits, oldest first.
func (h *hub) addCommits(ctx context.Context, s settings) ([]string, error) {
	var script bytes.Buffer
	data := func(text string) { fmt.Fprintf(&script, "data %d\n%s\n", len(text), text) }
	for n := 2; n <= s.releases; n++ {
		version, app := fmt.Sprint("v", n), n%s.apps
		who := fmt.Sprintf("bench <bench@example.com> %d +0000", time.Now().Unix()-int64(s.releases-n))
		fmt.Fprintf(&script, "commit refs/heads/main\nmark :%d\ncommitter %s\n", n, who)
		data("Release " + version)
		if n == 2 {
			script.WriteString("from refs/heads/main^0\n")
		}
		fmt.Fprintf(&script, "M 100644 inline %s\n", appFile(app))
		data(gauge.App(appName(app), version, 2))
		fmt.Fprintf(&script, "tag %s\nfrom :%d\ntagger %s\n", version, n, who)
		data(version)
	}
	if _, err := h.gitWith(ctx, &script, "fast-import", "--quiet"); err != nil {
		return nil, err
	}
	if err := errors.Join(h.git(ctx, "reset", "-q", "--hard"), h.git(ctx, "pack-refs", "--all")); err != nil {
		return nil, err
	}
	list, err := h.gitWith(ctx, nil, "rev-list", "--reverse", "main")
	if err != nil {
		return nil, err
	}
	commits, repository := strings.Fields(list), filepath.Join(h.dataDir(), "git", "fleet.git")
	// Each pack is half as large as the one before, so that the next join is as large as one gets.
	for done := 0; done < len(commits)-1; {
		next := (done + len(commits)) / 2
		revisions := strings.NewReader(commits[next] + "\n^" + commits[done] + "\n")
		into := filepath.Join(repository, "objects", "pack", "pack")
		if _, err := h.gitWith(ctx, revisions, "pack-objects", "-q", "--revs", "--include-tag", "--delta-base-offset", into); err != nil {
			return nil, err
		}
		done = next
	}
	refs, err := h.gitWith(ctx, nil, "show-ref")
	if err != nil {
		return nil, err
	}
	return commits, os.WriteFile(filepath.Join(repository, "packed-refs"), []byte("# pack-refs with: sorted \n"+refs), 0o600)
}

// addReleases stores a release of each commit but the first, with its rows, and the rollouts of the newest releases.
func (h *hub) addReleases(ctx context.Context, commits []string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	socket := filepath.Join(os.TempDir(), fmt.Sprintf("atoll-bench-age-%d.sock", os.Getpid()))
	store := datastore.New(datastore.Config{Name: "hub", Dir: filepath.Join(h.dataDir(), "datastore"), Socket: socket}, slog.New(slog.DiscardHandler))
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- store.Run(ctx, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-ended:
		return fmt.Errorf("open the datastore: %w", err)
	}
	err := h.copyFirstRelease(ctx, store.Servers(), commits)
	cancel()
	return errors.Join(err, <-ended)
}

var (
	uidField      = regexp.MustCompile(`"uid":"[^"]*"`)
	rowsOfRelease = []sites.Kind{"made", "cohorts", "images"}
)

func (h *hub) copyFirstRelease(ctx context.Context, endpoint string, commits []string) (err error) {
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
	if err != nil {
		return err
	}
	defer func() { _ = etcd.Close() }()
	db, err := sites.Open(ctx, sites.Config{Path: filepath.Join(h.dataDir(), "sites.db"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	stored := map[string]string{} // what the first release consists of, by resource or kind of row
	for _, resource := range []string{"releases", "rollouts"} {
		got, err := etcd.Get(ctx, keyPrefix+resource+"/"+first)
		if err != nil || len(got.Kvs) == 0 {
			return errors.Join(fmt.Errorf("the datastore lacks %s/%s", resource, first), err)
		}
		stored[resource] = string(got.Kvs[0].Value)
	}
	for _, kind := range append([]sites.Kind{sites.KindWaves}, rowsOfRelease...) {
		body, err := db.Object(ctx, kind, first)
		if err != nil {
			return fmt.Errorf("read the row %s of %s: %w", kind, first, err)
		}
		stored[string(kind)] = string(body)
	}
	var release api.Release
	if err := json.Unmarshal([]byte(stored["releases"]), &release); err != nil {
		return err
	}
	var writes errgroup.Group
	writes.SetLimit(200) // concurrent writes share a transaction
	digests := map[string]string{}
	for n := 2; n <= len(commits); n++ {
		name, commit := fmt.Sprintf("r-%06d", n), commits[n-1]
		for _, v := range release.Spec.Apps[n%len(release.Spec.Apps)].Variants {
			digests[v.Digest] = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(commit+v.Digest)))
		}
		changes := []string{first, name, commits[0], commit, release.Spec.ShortCommit, commit[:len(release.Spec.ShortCommit)], `"number":1,`, fmt.Sprintf(`"number":%d,`, n)}
		for old, digest := range digests {
			changes = append(changes, old, digest)
		}
		copyOf := func(what string) string {
			return uidField.ReplaceAllString(strings.NewReplacer(changes...).Replace(stored[what]), fmt.Sprintf(`"uid":%q`, uuid.NewUUID()))
		}
		resources, kinds := []string{"releases"}, rowsOfRelease
		if n > len(commits)-keptRollouts {
			resources, kinds = append(resources, "rollouts"), append([]sites.Kind{sites.KindWaves}, kinds...)
		}
		for _, resource := range resources {
			writes.Go(func() error {
				_, err := etcd.Put(ctx, keyPrefix+resource+"/"+name, copyOf(resource))
				return err
			})
		}
		for _, kind := range kinds {
			writes.Go(func() error {
				return db.AppendObjects(ctx, kind, []sites.LogEntry{{Name: name, Body: []byte(copyOf(string(kind)))}})
			})
		}
	}
	writes.Go(func() error { return db.SkipReleases(ctx, int64(len(commits))) })
	return writes.Wait()
}
