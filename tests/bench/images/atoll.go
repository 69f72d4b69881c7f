package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
)

// measureAtoll releases each image to three servers, as a user would, and then takes a node and the uplink away.
func (b *bench) measureAtoll(ctx context.Context) error {
	b.results.Atoll, b.results.HubMiB = traffic{}, map[string]float64{}
	return b.inLab(ctx, "atoll", b.siteOptions(3), func(l *lab.Lab) error {
		h, s, err := b.startEnrolled(ctx, l)
		if err != nil {
			return err
		}
		if b.results.HubIdleMiB, err = h.memoryMiB(); err != nil {
			return err
		}
		err = b.deliverAll(ctx, s, func(ctx context.Context, i *image) (err error) {
			b.results.HubMiB[i.String()], err = h.peakMiB(func() error {
				if err := h.release(ctx, i); err != nil {
					return err
				}
				return s.awaitActive(ctx, i)
			})
			return err
		}, b.results.Atoll)
		if err != nil {
			return err
		}
		b.results.Failover, err = s.failover(ctx, b.cuts[1])
		return err
	})
}

// startEnrolled starts a hub, and the lab's nodes as its site "shop".
func (b *bench) startEnrolled(ctx context.Context, l *lab.Lab) (*hub, *site, error) {
	h, err := b.startHub(ctx, l)
	if err != nil {
		return nil, nil, err
	}
	token, err := h.run(ctx, h.binary, "fleet", "site", "add", "--servers", "0", "shop")
	for _, n := range l.Site(1).Nodes() {
		err = errors.Join(err, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.URL, "--hub-token", token) }))
	}
	if err != nil {
		return nil, nil, err
	}
	s, err := startSite(ctx, l)
	return h, s, err
}

// awaitActive waits until the app answers from the image, and every node's containerd has the image.
func (s *site) awaitActive(ctx context.Context, i *image) error {
	if err := awaitVersion(ctx, s.Node(1), i); err != nil {
		return err
	}
	return s.awaitImage(ctx, i)
}

func (s *site) awaitImage(ctx context.Context, i *image) error {
	for _, n := range s.Nodes() {
		err := await(ctx, i.String()+" on "+n.Name(), time.Second, func(ctx context.Context) error {
			out, err := n.Exec(ctx, "atoll", "ctr", "images", "list", "-q")
			if err == nil && !strings.Contains(out, digest.FromBytes(i.Manifest).String()) {
				err = fmt.Errorf("containerd has only %q", out)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitVersion asks the app through a node's port, as a till would.
func awaitVersion(ctx context.Context, n *lab.Node, i *image) error {
	return awaitFile(ctx, n, "/version", i)
}

func awaitFile(ctx context.Context, n *lab.Node, path string, i *image) error {
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: n.Dial, DisableKeepAlives: true}}
	url := "http://" + net.JoinHostPort(n.Address().String(), nodePort) + "/read?path=" + path
	return await(ctx, "the app to answer with "+i.String(), 250*time.Millisecond, func(context.Context) error {
		body, err := checktest.Body(client.Get(url))
		if err == nil && body != i.String() {
			err = fmt.Errorf("it answers %q", body)
		}
		return err
	})
}

// failover cuts the uplink and the power of the app's node, and returns the time until the app answers again.
func (s *site) failover(ctx context.Context, i *image) (time.Duration, error) {
	nodes, victim := s.Nodes(), -1
	err := await(ctx, "a single pod", time.Second, func(ctx context.Context) error {
		out, err := nodes[0].Exec(ctx, "atoll", "kubectl", "get", "pods", "-l", "app=till", "-o", "jsonpath={.items[*].spec.nodeName}")
		if victim = slices.IndexFunc(nodes, func(n *lab.Node) bool { return n.Hostname() == out }); victim < 0 {
			return errors.Join(err, fmt.Errorf("the app's pods are on %q", out))
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	survivor := nodes[(victim+1)%len(nodes)]
	if err := errors.Join(awaitVersion(ctx, survivor, i), s.CutWAN()); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := nodes[victim].Kill(ctx); err != nil {
		return 0, err
	}
	if err := awaitVersion(ctx, survivor, i); err != nil {
		return 0, err
	}
	step("the app answers %s after the death of %s", time.Since(began), nodes[victim].Name())
	return time.Since(began), nil
}
