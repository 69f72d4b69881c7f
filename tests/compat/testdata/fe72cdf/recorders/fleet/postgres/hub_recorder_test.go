package postgres

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

const secret = "a secret that all replicas share"

// shell runs commands in a directory, with the release's binary as atoll.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func (s shell) command(script string) *exec.Cmd {
	cmd := exec.Command("bash", "-euc", script)
	cmd.Dir, cmd.Env = s.dir, s.env
	return cmd
}

func (s shell) run(script string) string {
	s.t.Helper()
	var errs bytes.Buffer
	cmd := s.command(script)
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s%s", script, err, out, &errs)
	}
	return strings.TrimSpace(string(out))
}

func (s shell) await(script string) {
	s.t.Helper()
	s.run(`until ` + script + `; do [ $SECONDS -lt 300 ]; sleep 0.5; done`)
}

func (s shell) simulate(url, name string, count int) {
	roots, err := os.ReadFile(filepath.Join(s.dir, "hub/server/tls/server-ca.crt"))
	recorder.Must(s.t, err)
	token := s.run(fmt.Sprintf("atoll fleet token create --servers 0 --uses %d --label ring=%s", count, name))
	simulated, err := sim.New(sim.Config{
		Hub: url, Roots: roots, Sites: count, Name: name, Healthy: 200 * time.Millisecond, Log: slog.New(slog.DiscardHandler),
		Tokens: func(context.Context, int) (string, error) { return token, nil },
	})
	recorder.Must(s.t, err)
	go func() { _ = simulated.Run(s.t.Context()) }()
}

// A replica runs on PostgreSQL, with three simulated sites and one that waits. New prices await approval.
// It needs root, and the release's binary in ATOLL_RECORDED_BINARY.
func TestRecorderPostgreSQL(t *testing.T) {
	binary := os.Getenv("ATOLL_RECORDED_BINARY")
	if binary == "" {
		t.Fatal("set ATOLL_RECORDED_BINARY to src/bin/atoll in the directory that scripts/released prints")
	}
	dir, address, database := t.TempDir(), porttest.Reserve(t).String(), postgrestest.Start(t, "fleet")
	url, kubeconfig := "https://"+address, dir+"/hub/admin.kubeconfig"
	s := shell{t, dir, []string{
		"PATH=" + filepath.Dir(binary) + ":" + os.Getenv("PATH"), "HOME=" + dir, "DATABASE=" + database, "ADDRESS=" + address,
		"KUBECONFIG=" + kubeconfig, "ATOLL_FLEET_KUBECONFIG=" + kubeconfig, "GIT_SSL_CAINFO=" + dir + "/hub/server/tls/server-ca.crt",
		"GIT_AUTHOR_NAME=ann", "GIT_AUTHOR_EMAIL=ann@example.com", "GIT_COMMITTER_NAME=ann", "GIT_COMMITTER_EMAIL=ann@example.com",
	}}
	s.await(`psql "${DATABASE/fleet/postgres}" -c 'CREATE DATABASE fleet'`)
	s.run(`mkdir out && printf %s '` + secret + `' >out/secret`)
	// A host name of its own keeps that of this machine out of the fixture.
	hub := s.command(`exec unshare --uts sh -c 'hostname hub && exec "$@"' sh atoll hub --data-dir "$PWD/hub" --listen $ADDRESS \
--url https://$ADDRESS --peer-url https://$ADDRESS --datastore "$DATABASE" --secret-file out/secret`)
	hub.Stderr = t.Output()
	recorder.Must(t, hub.Start())
	t.Cleanup(func() { _, _ = hub.Process.Kill(), hub.Wait() })
	s.await(`atoll kubectl get --raw /readyz`)
	s.run(`atoll fleet user create ann --group tills --expires 0 >out/user-token
atoll kubectl create clusterrolebinding ann --clusterrole atoll-fleet-editor --user ann
atoll kubectl -n default create secret generic key --from-literal key=4711
atoll fleet site add late --label ring=late --variable tills=2 --timezone Europe/Oslo
cp hub/server/tls/server-ca.crt out`)
	s.simulate(url, "canary", 1)
	s.simulate(url, "shop", 2)
	roots, err := os.ReadFile(dir + "/out/server-ca.crt")
	recorder.Must(t, err)
	id, err := enrol.NewIdentity(url)
	recorder.Must(t, err)
	_, err = enrol.Client{URL: url, Roots: roots}.Enrol(t.Context(), id, enrol.Request{Site: "unknown", Node: "n1", Hardware: "a till"})
	recorder.Must(t, err)

	s.run(`git init -q -b main fleet && cd fleet && mkdir till prices && touch till/app.yaml prices/app.yaml
git remote add hub "https://ann:$(cat ../out/user-token)@$ADDRESS/git/fleet"
echo 'fleet: 1' >fleet.yaml
echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: prices}, data: {text: one}}' >prices/prices.yaml
printf 'apiVersion: v1\nkind: Secret\nmetadata:\n  name: till\nstringData:\n  pin: pin-4711\n' >till/secret.yaml
atoll fleet secret encrypt till/secret.yaml
git add -A && git commit -qm 'the apps'`)
	s.await(`git -C fleet push hub main`)
	s.await(`[ $(atoll kubectl get sites --field-selector status.current=r-000001 -o name | wc -l) = 3 ]`)
	s.run(`cd fleet && sed -i s/one/two/ prices/prices.yaml
echo 'strategy: {waves: [{name: canary, sites: ring=canary, approval: true}]}' >prices/app.yaml
git commit -qam 'new prices' && git push hub main`)
	s.await(`atoll kubectl get rollouts -o 'jsonpath={.items[*].status.state}' | grep -q AwaitingApproval`)
	s.run(`atoll kubectl get sites -o json >out/sites.json`)
	recorder.Must(t, hub.Process.Signal(syscall.SIGTERM))
	recorder.Must(t, hub.Wait())

	// Without the commands of psql, any client can load the dump.
	s.run(`set -o pipefail
pg_dump --no-owner --rows-per-insert 100 "$DATABASE" | grep -Ev '^\\(un)?restrict ' >out/dump.sql
tar c --owner=0 --group=0 --numeric-owner --sort=name -I 'zstd -19 --long' -f postgres.tar.zst -C out .`)
	recorder.SaveFile(t, "hub/postgres.tar.zst", dir+"/postgres.tar.zst")
}
