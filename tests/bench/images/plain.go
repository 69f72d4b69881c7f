package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/tests/lab"
)

const registryConfig = `version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: %q}}
http: {addr: %q}
`

// measurePlain has the containerd of each node pull each image from a registry beyond the uplink.
func (b *bench) measurePlain(ctx context.Context) error {
	b.results.Plain = traffic{}
	return b.inLab(ctx, "plain", b.siteOptions(1), func(l *lab.Lab) error {
		r, stop, err := b.startRegistry(ctx, l)
		if err != nil {
			return err
		}
		defer stop()
		s, err := startSite(ctx, l)
		if err != nil {
			return err
		}
		return b.deliverAll(ctx, s, func(ctx context.Context, i *image) error {
			if err := r.push(ctx, i); err != nil {
				return err
			}
			g, ctx := errgroup.WithContext(ctx)
			for _, n := range s.Nodes() {
				g.Go(func() error { // repeated after a failure, as the kubelet does
					return await(ctx, "the pull on "+n.Name(), 2*time.Second, func(ctx context.Context) error {
						_, err := n.Exec(ctx, "atoll", "ctr", "images", "pull", "--local", "--plain-http", r.reference(i))
						return err
					})
				})
			}
			return g.Wait()
		}, b.results.Plain)
	})
}

// startRegistry runs the registry where the hub would be.
func (b *bench) startRegistry(ctx context.Context, l *lab.Lab) (r registry, stop func(), err error) {
	address, err := l.World()
	if err != nil {
		return r, nil, err
	}
	pid, err := l.WorldPID()
	if err != nil {
		return r, nil, err
	}
	client := &http.Client{Transport: &http.Transport{}}
	r = registry{host: address.String() + ":5000", client: client, plainHTTP: true}
	config := filepath.Join(b.work, "registry.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, registryConfig, filepath.Join(b.work, "registry"), r.host), 0o600); err != nil {
		return r, nil, err
	}
	cmd := exec.CommandContext(ctx, "nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", pid), b.registry, "serve", config)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return r, nil, err
	}
	stop = func() { _ = errors.Join(cmd.Process.Kill(), cmd.Wait()) } // Wait reports the kill
	err = await(ctx, "the registry", 200*time.Millisecond, func(context.Context) error {
		answer, err := client.Get("http://" + r.host + "/v2/")
		if err != nil {
			return err
		}
		return answer.Body.Close()
	})
	if err != nil {
		stop()
	}
	return r, stop, err
}
