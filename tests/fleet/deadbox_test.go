package fleet_test

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

// The box that speaks for a site dies, or loses its way to the hub, and its neighbours tell the hub so.
func TestDeadBox(t *testing.T) {
	if os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("three boxes for one sentence; set ATOLL_SOAK=1")
	}
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.start()
	token := h.atoll("fleet", "site", "add", "--servers", "0", "store-1")
	site := l.Site(1)
	for _, n := range site.Nodes() {
		if err := n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token) }); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	powerOn(ctx, t, site.Nodes()...)

	// says waits until the hub says something of the site, and returns the boxes that it names.
	says := func(pattern string) []string {
		t.Helper()
		began, said := time.Now(), ""
		var named []string
		eventually(t, 15*time.Minute, "the hub says "+pattern, func() (err error) {
			if said, err = h.ask("kubectl", "get", "site", "store-1", "-o", "jsonpath={.status.uplink}"); err != nil {
				return err
			}
			if named = regexp.MustCompile("^" + pattern + "$").FindStringSubmatch(said); named == nil {
				return fmt.Errorf("it says %q", said)
			}
			return nil
		})
		t.Logf("after %s: %s", time.Since(began).Round(time.Second), said)
		return named[1:]
	}
	const well = "up through (n[123]); 3 of 3 nodes ready"
	speaker := says(well)[0]
	_, box, err := l.Find("s1/" + speaker)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Kill(ctx, box); err != nil {
		t.Fatal(err)
	}
	says("up through n[123], which says 2 of 3 nodes ready: not " + speaker)
	if err := box.Start(ctx); err != nil {
		t.Fatal(err)
	}
	speaker = says(well)[0]

	if _, box, err = l.Find("s1/" + speaker); err != nil {
		t.Fatal(err)
	}
	if err := box.CutWAN(); err != nil {
		t.Fatal(err)
	}
	says("the uplink of " + speaker + ", which speaks for the site, is gone; n[123] reaches the hub and says that 3 of 3 nodes are ready")
	if err := box.HealWAN(); err != nil {
		t.Fatal(err)
	}
	says(well)

	if err := site.CutWAN(); err != nil {
		t.Fatal(err)
	}
	says("no box of the site reaches the hub; last known 3 of 3 nodes ready")
}
