package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// Kind names what is under test.
type Kind string

// The kinds of subjects. A harness that passes on Etcd and finds fault with Split or Kine is one to be believed.
const (
	Atoll Kind = "atoll"
	Etcd  Kind = "etcd"
	Kine  Kind = "kine" // stock kine on SQLite: one member, no membership, no general transactions
	// Released is the member of the latest release, which benchmarks compare with.
	Released Kind = "806ea0a9"
	// Unsynced is etcd that never waits for its disk: what it acknowledges is lost with the power.
	Unsynced Kind = "unsynced"
	// Split is members of etcd that are said to be a group and are each alone: nothing that is promised of a group holds.
	Split Kind = "split"
)

// Environment variables that choose a subject for the tests.
const (
	envKind     = "SUBJECT"  // a Kind; default atoll
	envPrograms = "PROGRAMS" // folder with the programs; default out/datastore/bin of the repository
)

// Subject is a program of which members are started.
type Subject struct {
	Kind    Kind
	Program string
	Args    []string // added to every member's arguments
}

// FromEnvironment returns the subject that SUBJECT names, atoll without it. Its program must have been built by scripts/datastore.
func FromEnvironment() (Subject, error) {
	kind := Kind(os.Getenv(envKind))
	if kind == "" {
		kind = Atoll
	}
	return Find(kind)
}

// Find returns the subject of one kind.
func Find(kind Kind) (Subject, error) {
	s := Subject{Kind: kind}
	name := map[Kind]string{Atoll: "member", Released: "member-" + string(Released), Etcd: "etcd", Kine: "kine", Split: "etcd", Unsynced: "etcd"}[kind]
	if name == "" {
		return s, remedy.Wrap(fmt.Errorf("there is no subject %q", kind), "use one of %s, %s, %s, %s, %s", Atoll, Etcd, Kine, Split, Unsynced)
	}
	program, err := Program(name)
	s.Program = program
	return s, err
}

// Program returns the path of one of the programs that scripts/datastore builds: member, etcd, etcdctl, kine.
func Program(name string) (string, error) {
	dir := os.Getenv(envPrograms)
	if dir == "" {
		root, err := Root()
		if err != nil {
			return "", err
		}
		dir = filepath.Join(root, "out/datastore/bin")
	}
	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); err != nil {
		return "", remedy.Wrap(fmt.Errorf("find program: %w", err), "scripts/datastore build")
	}
	return path, nil
}

// Root is the folder of the repository that the caller runs in.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		data, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(data), "module github.com/atollhq/atoll\n") {
			return dir, nil
		}
	}
	return "", remedy.Wrap(fmt.Errorf("not inside the repository"), "change to its folder first")
}

// Grouped reports whether several members of the subject make one group.
func (s Subject) Grouped() bool {
	return s.Kind == Etcd || s.Kind == Atoll || s.Kind == Released || s.Kind == Unsynced
}

// Restless returns arguments with which a member writes its state all the time, so that a fault of the disk meets such a write. Others than atoll need none.
func (s Subject) Restless() []string {
	if s.Kind != Atoll {
		return nil
	}
	return []string{"--flush-interval", "200ms"}
}

// TLS holds paths of what a member shows to its clients and asks of them.
type TLS struct{ Cert, Key, CA string }

// spec is all that the arguments of one member are made of.
type spec struct {
	name, dataDir            string
	client, peer, advertised string // host:port; advertised is what the others dial, a proxy perhaps
	initial                  []string
	joining                  bool
	tls                      TLS
	progress                 string // interval between unasked progress reports, "" for the subject's own
	extra                    []string
}

func (s Subject) arguments(m spec) []string {
	var args []string
	switch s.Kind {
	case Atoll, Released:
		args = atollArguments(m)
	case Etcd, Split, Unsynced:
		args = etcdArguments(m, s.Kind == Split)
		if s.Kind == Unsynced {
			args = append(args, "--unsafe-no-fsync")
		}
	case Kine:
		args = kineArguments(m)
	}
	return append(append(args, s.Args...), m.extra...)
}

func atollArguments(m spec) []string {
	args := []string{
		"datastore", "--name", m.name, "--data-dir", m.dataDir, "--listen-client", m.client, "--listen-peer", m.peer, "--advertise-peer", m.advertised,
	}
	if len(m.initial) > 1 || m.joining {
		args = append(args, "--initial-cluster", strings.Join(m.initial, ","))
	}
	if m.joining {
		args = append(args, "--initial-cluster-state", "existing")
	}
	if m.tls != (TLS{}) {
		args = append(args, "--cert-file", m.tls.Cert, "--key-file", m.tls.Key, "--trusted-ca-file", m.tls.CA)
	}
	if m.progress != "" {
		args = append(args, "--progress-interval", m.progress)
	}
	return args
}

func etcdArguments(m spec, alone bool) []string {
	scheme := "http://"
	if m.tls != (TLS{}) {
		scheme = "https://"
	}
	initial := make([]string, 0, len(m.initial))
	for _, one := range m.initial {
		name, address, _ := strings.Cut(one, "=")
		if !alone || name == m.name {
			initial = append(initial, name+"=http://"+address)
		}
	}
	state := "new"
	if m.joining {
		state = "existing"
	}
	args := []string{
		"--name", m.name, "--data-dir", m.dataDir,
		"--listen-client-urls", scheme + m.client, "--advertise-client-urls", scheme + m.client,
		"--listen-peer-urls", "http://" + m.peer, "--initial-advertise-peer-urls", "http://" + m.advertised,
		"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", state,
		"--log-level", "warn", "--strict-reconfig-check=true",
	}
	if m.tls != (TLS{}) {
		args = append(args, "--cert-file", m.tls.Cert, "--key-file", m.tls.Key, "--trusted-ca-file", m.tls.CA)
	}
	if m.progress != "" {
		args = append(args, "--watch-progress-notify-interval", m.progress)
	}
	return args
}

func kineArguments(m spec) []string {
	scheme := "http://"
	args := []string{"--metrics-bind-address", "0"} // its database is db/state.db of the working folder
	if m.tls != (TLS{}) {
		scheme = "https://"
		args = append(args, "--server-cert-file", m.tls.Cert, "--server-key-file", m.tls.Key)
	}
	return append(args, "--listen-address", scheme+m.client)
}
