package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

// podsSubject is one way to deliver apps with pods.
type podsSubject struct {
	name, binary string
	flux         bool
	seconds      []float64 // of each first delivery
	bumps        []float64 // seconds for each changed image
}

// measurePods times the first delivery until all pods are ready, and then changes of one image. Each round has a new
// lab, so that no image is cached and no other site's pods take CPU time.
func measurePods(ctx context.Context, o options) (table string, err error) {
	images, err := buildImages(o.server)
	if err != nil {
		return "", err
	}
	subjects := []*podsSubject{{name: "atoll", binary: o.atoll}, {name: "Flux", binary: o.atoll, flux: true}}
	if o.baseline != "" {
		subjects = append(subjects, &podsSubject{name: "Baseline", binary: o.baseline})
	}
	for range o.rounds {
		for _, s := range subjects {
			err := inLab(ctx, "delivery-"+s.name, s.binary, 1, func(l *lab.Lab, work string) error {
				site, err := s.prepare(ctx, l, work, images)
				if err != nil {
					return err
				}
				return s.measure(ctx, site, images, o)
			})
			if err != nil {
				return "", fmt.Errorf("deliver pods by %s: %w", s.name, err)
			}
		}
	}
	return podsTable(subjects, gauge.Now()), nil
}

func (s *podsSubject) prepare(ctx context.Context, l *lab.Lab, work string, images map[string][]layer) (*subject, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	h, err := startHub(ctx, l, s.binary)
	if err != nil {
		return nil, err
	}
	to := &subject{repo: repo{h, work, fleetBranch}}
	if s.flux {
		to.repo.branch, to.pushed = fluxBranch, requestReconcile
		err = h.allowPulls(l.Site(1).Node(1))
	} else {
		err = h.enrol(ctx, l.Site(1).Node(1))
	}
	if err == nil {
		err = l.Up(ctx)
	}
	if err == nil {
		err = h.pushImages(ctx, images, firstVersion)
	}
	if err == nil {
		to.site, err = openSite(ctx, l.Site(1))
	}
	return to, err
}

func (s *podsSubject) measure(ctx context.Context, to *subject, images map[string][]layer, o options) error {
	deliver := func(ctx context.Context) error {
		_, err := to.deliver(ctx, greeting())
		if err != nil {
			return err
		}
		pause(ctx, rest)
		began := time.Now()
		took, err := to.deliver(ctx, appsWithPods(to.repo.hub.registry()))
		fmt.Fprintf(os.Stderr, "%s: %.2f s from %s\n", s.name, took.Seconds(), began.Format("15:04:05.000"))
		s.seconds = append(s.seconds, took.Seconds())
		pause(ctx, settle)
		for round := 0; err == nil && round < o.bumps; round++ {
			err = s.changeImage(ctx, to, images, round)
		}
		return err
	}
	if !s.flux {
		return deliver(ctx)
	}
	err := installFlux(ctx, to.site, to.repo.hub, o.flux)
	if err != nil {
		return err
	}
	return withFlux(ctx, to.site.node, deliver)
}

// changeImage gives one running app an image with a new layer, and times the push until the new pod is ready.
func (s *podsSubject) changeImage(ctx context.Context, to *subject, images map[string][]layer, round int) error {
	c := bump(round)
	c.kinds, c.ready = []kind{pods}, true
	version := strings.TrimPrefix(c.text, ":")
	for name := range c.apps {
		own, err := randomLayer()
		if err != nil {
			return err
		}
		err = to.repo.hub.pushImages(ctx, map[string][]layer{name: {images[name][0], own}}, version)
		if err != nil {
			return err
		}
		c.apps[name] = appWithPod(name, version, to.repo.hub.registry())
	}
	pause(ctx, rest)
	began := time.Now()
	took, err := to.deliver(ctx, c)
	fmt.Fprintf(os.Stderr, "%s, one image: %.2f s from %s\n", s.name, took.Seconds(), began.Format("15:04:05.000"))
	s.bumps = append(s.bumps, took.Seconds())
	return err
}

func appWithPod(name, version, registry string) string {
	return strings.ReplaceAll(gauge.App(name, version, 1), "registry.example", registry)
}

func appsWithPods(registry string) change {
	c := allApps()
	c.ready = true
	for name := range c.apps {
		c.apps[name] = appWithPod(name, firstVersion, registry)
	}
	return c
}
