// Command sim runs simulated sites against a hub and prints what happens, a JSON document a line.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"
	"syscall"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/sim"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		stop()
		os.Exit(1) //nolint:gocritic // nothing is left to be undone
	}
}

func run(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("sim", flag.ContinueOnError)
	kubeconfig := f.String("kubeconfig", "", "admin.kubeconfig in the hub's data folder: who makes the tokens")
	sites := f.Int("sites", 10_000, "number of sites")
	name := f.String("name", "sim", "first part of their names")
	labels := f.String("labels", "", "labels of the sites, as region=south,size=big")
	perSecond := f.Int("start", 200, "sites that are started a second")
	healthy := f.Duration("healthy", 2*time.Second, "longest time after which a site reports an app healthy")
	bad := f.String("bad", "broken-on-purpose", "text in an app's objects that makes sites go back from them")
	state := f.String("state", "", "file that keeps the identities for the next run")
	every := f.Duration("every", 5*time.Second, "between two lines of figures")
	profile := f.String("cpuprofile", "", "file for a CPU profile of the simulator itself")
	var line sim.Line
	f.DurationVar(&line.Latency, "latency", 0, "of a line, one way")
	f.IntVar(&line.BytesPerSecond, "bandwidth", 0, "of a line, bytes a second each way")
	f.Float64Var(&line.Loss, "loss", 0, "part of the packets that are late by a retransmission")
	f.DurationVar(&line.CutEvery, "cut", 0, "mean time after which a connection breaks without a word")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *profile != "" {
		file, err := os.Create(*profile)
		if err == nil {
			err = pprof.StartCPUProfile(file)
		}
		if err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	cfg, err := clientcmd.BuildConfigFromFlags("", *kubeconfig)
	if err != nil {
		return fmt.Errorf("read %s: %w", *kubeconfig, err)
	}
	if err := rest.LoadTLSFiles(cfg); err != nil {
		return err
	}
	known, err := load(*state)
	if err != nil {
		return err
	}
	out := &printer{began: time.Now()}
	s, err := sim.New(sim.Config{
		Hub: cfg.Host, Roots: cfg.CAData, Sites: *sites, Name: *name, Known: known, PerSecond: *perSecond, Healthy: *healthy, Bad: *bad, Line: line,
		Tokens: maker(cfg, *labels), Event: out.event, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	tick := time.NewTicker(*every)
	defer tick.Stop()
	collect := make(chan os.Signal, 1) // lets a benchmark keep this process's collector out of its measurement
	signal.Notify(collect, syscall.SIGUSR1)
	defer signal.Stop(collect)
	var before sim.Figures
	for {
		select {
		case err := <-done:
			return errorsOf(err, save(*state, s.Identities()))
		case <-collect:
			runtime.GC()
			out.event("collected", nil)
		case <-tick.C:
			now := s.Figures()
			now.PerDay = float64(now.Estimated-before.Estimated) / float64(now.Sites) * float64(24*time.Hour) / float64(*every)
			out.print(map[string]any{"figures": now})
			before = now
		}
	}
}

func errorsOf(a, b error) error {
	if a != nil {
		return a
	}
	return b
}

// printer writes lines from several goroutines.
type printer struct {
	mu    sync.Mutex
	began time.Time
}

func (p *printer) print(line map[string]any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	line["time"], line["at"] = float64(now.UnixMilli())/1000, now.Sub(p.began).Seconds()
	_ = json.NewEncoder(os.Stdout).Encode(line) // nobody reads it: nothing is lost
}

func (p *printer) event(name string, facts map[string]any) {
	p.print(map[string]any{"event": name, "facts": facts})
}

// maker asks the hub for tokens.
func maker(cfg *rest.Config, labels string) func(context.Context, int) (string, error) {
	return func(ctx context.Context, uses int) (string, error) {
		client, err := httpClient(cfg)
		if err != nil {
			return "", err
		}
		set := map[string]string{}
		for pair := range strings.SplitSeq(labels, ",") {
			if k, v, ok := strings.Cut(pair, "="); ok {
				set[k] = v
			}
		}
		body, err := json.Marshal(map[string]any{"uses": uses, "labels": set, "note": "simulator"})
		if err != nil {
			return "", err
		}
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, cfg.Host+"/v1/enrol-tokens", bytes.NewReader(body))
		if err != nil {
			return "", err
		}
		answer, err := client.Do(r)
		if err != nil {
			return "", err
		}
		defer answer.Body.Close()
		var made struct{ Text, Detail string }
		if err := json.NewDecoder(answer.Body).Decode(&made); err != nil {
			return "", err
		}
		if made.Text == "" {
			return "", fmt.Errorf("the hub answers %s: %s", answer.Status, made.Detail)
		}
		return made.Text, nil
	}
}

// httpClient shows the certificate of the kubeconfig.
func httpClient(cfg *rest.Config) (*http.Client, error) {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(cfg.CAData)
	pair, err := tls.X509KeyPair(cfg.CertData, cfg.KeyData)
	if err != nil {
		return nil, fmt.Errorf("read the certificate of the kubeconfig: %w", err)
	}
	return &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13}, DisableKeepAlives: true,
	}}, nil
}

func load(file string) (map[string]enrol.Identity, error) {
	if file == "" {
		return nil, nil
	}
	data, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var known map[string]enrol.Identity
	return known, json.Unmarshal(data, &known)
}

func save(file string, ids map[string]enrol.Identity) error {
	if file == "" {
		return nil
	}
	data, err := json.Marshal(ids)
	if err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o600)
}
