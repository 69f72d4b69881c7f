// Package collect measures a node and gathers the files of its support archive.
//
// It runs inside a live node, or in `atoll diagnose` itself when atoll is stopped or stuck. Every step has a deadline
// and may fail alone; the report lists what is missing and why. Nothing is changed on the node.
//
// Every file passes through package redact. Objects are copied field by field, so Secrets, ConfigMaps, annotations,
// commands and the values of environment variables never enter the archive.
package collect

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/diagnose/redact"
)

// Node is what the collector needs to know about a node.
type Node struct {
	Config  config.Config // with the node's real name
	Version string
	Built   time.Time
	Environ []string // of the service

	Status func(context.Context) (status.Report, error)
	// API reads a path of the Kubernetes API, as an administrator on a server and as the node on an agent.
	API func(ctx context.Context, path, accept string) ([]byte, error)
	NTP func(context.Context) []diagnose.ClockSample

	Router       string // the default gateway, or empty
	Proxy        func(*http.Request) (*url.URL, error)
	HubConnected func() bool // nil without a hub
	ResolvConf   string
	Forwarders   []string // of the SiteSettings; they replace the servers of ResolvConf

	ServiceLog func(ctx context.Context, maxBytes int64) ([]byte, error)
	KernelLog  func() ([]byte, error)
	LogFiles   []string
	PodLogDir  string

	SiteSettings any      // copied into the archive
	SecretFiles  []string // secret as a whole
	ConfigFiles  []string // searched for secrets, and not copied
}

// stepTimeout bounds one step, which may hang in the kernel on a failing disk.
const stepTimeout = 20 * time.Second

// Archive measures the node and gathers its files.
func Archive(ctx context.Context, n Node, r diagnose.Request) diagnose.Archive {
	ctx, cancel := context.WithTimeout(ctx, diagnose.NodeTimeout-5*time.Second)
	defer cancel()
	var (
		wg        sync.WaitGroup
		report    status.Report
		statusErr error
	)
	wg.Go(func() { report, statusErr = within(ctx, n.Status) })
	c := readCluster(ctx, n)
	b := &builder{dir: diagnose.NodeDir(n.Config.NodeName), room: r.MaxBytes}
	if b.room <= 0 {
		b.room = diagnose.NodeBytes
	}
	var secretsErr error
	b.redactor, secretsErr = learnSecrets(ctx, n, c)
	wg.Wait()
	facts := measure(ctx, n, c, report, statusErr)
	facts.Status = statusFacts(report, statusErr)

	b.json(b.dir+"facts.json", facts, nil)
	b.json(b.dir+"status.json", report, statusErr)
	b.text(b.dir+"settings.txt", settings(n), b.room, nil)
	b.json(b.dir+"site-settings.json", n.SiteSettings, nil)
	b.text(b.dir+"host.txt", procFiles("version", "uptime", "loadavg", "meminfo", "pressure/cpu", "pressure/io", "pressure/memory"), b.room, nil)
	b.text(b.dir+"network.txt", network(n.ResolvConf), b.room, nil)
	if !r.NoCluster {
		b.addCluster(ctx, n, c)
	}
	b.addNodeLogs(ctx, n)
	switch {
	case r.NoPodLogs:
		b.omit("pod logs: left out on request")
	case secretsErr != nil:
		b.omit("pod logs: the values of Secrets could not be removed from them, because Secrets cannot be read: %v", secretsErr)
	default:
		b.addPodLogs(ctx, n.PodLogDir)
	}

	node := diagnose.Node{Name: n.Config.NodeName, Version: n.Version, Time: facts.Clock.Now, Omitted: b.omitted}
	for _, check := range diagnose.Assess(facts) {
		check.Detail, check.Remedy = b.redactor.Text(check.Detail), b.redactor.Text(check.Remedy)
		node.Checks = append(node.Checks, check)
	}
	return diagnose.Archive{Report: diagnose.Report{Nodes: []diagnose.Node{node}}, Files: b.files}
}

func statusFacts(r status.Report, err error) diagnose.StatusFacts {
	f := diagnose.StatusFacts{Asked: true}
	if err != nil {
		f.Problems = append(f.Problems, diagnose.Problem{Failing: true, Text: err.Error(), Remedy: remedy.Of(err)})
	}
	for _, p := range status.Causes(r) {
		if p.Severity != status.Note {
			f.Problems = append(f.Problems, diagnose.Problem{Failing: p.Severity == status.Failing, Text: p.Text, Remedy: p.Remedy})
		}
	}
	return f
}

// settings lists the settings, and the names in the service's environment.
func settings(n Node) string {
	var out strings.Builder
	for _, v := range (&config.Loaded{Config: n.Config}).View() {
		fmt.Fprintf(&out, "%s: %s\n", v.Name, v.Value)
	}
	out.WriteString("\n# Environment. Only the proxy variables are shown with their values.\n")
	for _, entry := range n.Environ {
		if name, _, _ := strings.Cut(entry, "="); !strings.HasSuffix(strings.ToUpper(name), "_PROXY") {
			entry = name
		}
		out.WriteString(entry + "\n")
	}
	return out.String()
}

// within gives up on a step that ignores its context. The goroutine of such a step ends when the kernel releases it.
func within[T any](ctx context.Context, step func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	type outcome struct {
		value T
		err   error
	}
	done := make(chan outcome, 1)
	go func() {
		value, err := step(ctx)
		done <- outcome{value, err}
	}()
	select {
	case o := <-done:
		return o.value, o.err
	case <-ctx.Done():
		var none T
		return none, fmt.Errorf("no result in time: %w", ctx.Err())
	}
}

// builder is the only way into the archive. It removes secrets and keeps the size limit.
type builder struct {
	redactor *redact.Redactor
	dir      string
	room     int64
	files    []diagnose.File
	omitted  []string
}

// tarBytes is what a file costs at most in headers and padding.
const tarBytes = 2 << 10

func (b *builder) omit(format string, args ...any) {
	b.omitted = append(b.omitted, b.redactor.Text(fmt.Sprintf(format, args...)))
}

// json adds v, unless getting it has failed with err. A document cannot be cut, so it may take only half of the room.
func (b *builder) json(path string, v any, err error) {
	var data []byte
	if err == nil {
		data, err = b.redactor.JSON(v)
	}
	switch {
	case err != nil:
		b.omit("%s: %v", path, err)
	case int64(len(data))+tarBytes > b.room/2:
		b.omit("%s: over the size limit", path)
	default:
		b.add(path, data)
	}
}

// text adds the last maxBytes of a text, unless getting it has failed with err.
func (b *builder) text(path, text string, maxBytes int64, err error) {
	maxBytes = min(maxBytes, b.room-tarBytes)
	switch {
	case err != nil:
		b.omit("%s: %v", path, err)
	case maxBytes <= 0:
		b.omit("%s: over the size limit", path)
	default:
		b.add(path, lastLines([]byte(b.redactor.Text(text)), maxBytes))
	}
}

func (b *builder) add(path string, data []byte) {
	b.files = append(b.files, diagnose.File{Path: path, Data: data})
	b.room -= int64(len(data)) + tarBytes
}
