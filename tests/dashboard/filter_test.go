package dashboard_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// selectAll runs the page's filter over the hub's own columns. Rewritten is the result after the filter was written
// back as text, which a click on a chip does. Anything but a FilterError fails the evaluation.
const selectAll = `(async (queries) => {
	const {read, select, write} = await import("/ui/assets/query.js");
	const fleet = new (await import("/ui/assets/store.js")).Fleet();
	fleet.load(await (await fetch("/ui/api/sites")).json());
	const names = (terms) => [...select(fleet, terms)].map((i) => fleet.names[i]).join();
	return queries.map((q) => {
		const {terms, error} = read(q, fleet);
		return {Error: error?.message, Names: names(terms), Rewritten: names(read(write(terms), fleet).terms)};
	});
})(%s)`

// selectors returns edge cases, and random sequences of tokens.
func selectors() []string {
	all := []string{
		"", "a=x,b=1", "a==x", "a in (x,y)", "a notin (x), !b", "a", "a,b", "! a", "a=", "a!=", "a=,b", "a in ()", "a in (,)", "a in (x,,)",
		"a = x", "b>1", "b<10", "b>-1", "b>x", "b>", "b>9223372036854775807", "b>9223372036854775808", "b>9007199254740992", "in in (in)",
		"example.com/c=x", "Example.com/c=x", "a/b/c=x", "/a=x", "a=-x", "a=ü", "a===x", "a=x,", ",a", "!a=x", "a=x!b", "cause=x", "a\tin\n(x)",
		"a=" + strings.Repeat("x", 63), "a=" + strings.Repeat("x", 64), strings.Repeat("x", 64) + "=x", strings.Repeat("x", 254) + "/a=x",
		"constructor=x", "!constructor",
	}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	for range 20_000 {
		var tokens []string
		for i := range 1 + random.IntN(3) {
			if i > 0 {
				tokens = append(tokens, ",")
			}
			key, value := pick("a", "b", "in", "example.com/c", "cause"), func() string { return pick("x", "y", "1", "10", "in", "") }
			switch random.IntN(4) {
			case 0:
				tokens = append(tokens, pick("", "!"), key)
			case 1:
				tokens = append(tokens, key, pick(" in", " notin"), "(", value(), pick(",", ""), value(), ")")
			default:
				tokens = append(tokens, key, pick("=", "==", "!=", ">", "<"), value())
			}
		}
		if random.IntN(2) == 0 {
			tokens = slices.Insert(tokens, random.IntN(len(tokens)+1), pick("=", "!", "(", ")", ",", "<", ">", " "))
		}
		all = append(all, strings.Join(tokens, pick("", "", " ")))
	}
	return all
}

// Whatever Kubernetes accepts selects the same sites. Whatever it refuses is refused, unless it has a space or is one
// word, which the filter may read as several terms or as a name.
func TestSelectorsAgreeWithKubernetes(t *testing.T) {
	tier.Full(t, 10*time.Second, tier.Browser)
	hub, base := preview(t, 1)
	var sites []dashboard.Site
	values := []string{"none", "", "x", "y", "in", "1", "010", "9007199254740993"}
	for i := range len(values) * len(values) {
		set := map[string]string{}
		for key, n := range map[string]int{"a": i, "b": i / len(values), "in": i / 3, "example.com/c": i / 5, "cause": i / 7} {
			if value := values[n%len(values)]; value != "none" {
				set[key] = value
			}
		}
		sites = append(sites, dashboard.Site{Name: fmt.Sprintf("s%02d", i), Labels: set})
	}
	hub.Fleet.Replace(sites)
	p := open(t, base, 800, 600)
	p.signIn(dashboardtest.Admin)

	queries := selectors()
	encoded, err := json.Marshal(queries)
	p.must(err)
	var results []struct{ Error, Names, Rewritten string }
	p.must(p.Eval(fmt.Sprintf(selectAll, encoded), &results))
	var accepted, refused int
	for i, query := range queries {
		got := results[i]
		selector, err := labels.Parse(query)
		if err != nil {
			if !strings.Contains(query, " ") && strings.ContainsAny(query, "=!(),<>") {
				refused++
				if got.Error == "" {
					t.Fatalf("%q is accepted; Kubernetes says: %v", query, err)
				}
			}
			continue
		}
		accepted++
		var names []string
		for _, site := range sites {
			if selector.Matches(labels.Set(site.Labels)) {
				names = append(names, site.Name)
			}
		}
		if want := strings.Join(names, ","); got.Error != "" || got.Names != want || got.Rewritten != want {
			t.Fatalf("%q gives %+v, want %s", query, got, want)
		}
	}
	t.Logf("%d selectors accepted and %d refused alike, of %d", accepted, refused, len(queries))
	if accepted < 1000 || refused < 1000 {
		t.Error("too few selectors were compared")
	}
}

func TestFilter(t *testing.T) {
	tier.Full(t, 10*time.Second, tier.Browser)
	hub, base := previewWith(t, 1, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/v1/site-images":
				next.ServeHTTP(w, r)
			case r.URL.Query().Get("image") == "shop/pos:4.1":
				_, _ = w.Write([]byte(`{"sites": ["oslo", "roma"]}`))
			default:
				http.Error(w, `{"detail": "the index is <b>not</b> ready"}`, http.StatusServiceUnavailable)
			}
		})
	})
	now, south := time.Now(), map[string]string{"region": "south"}
	hub.Fleet.Replace([]dashboard.Site{
		{Name: "oslo", Phase: "Connected", Current: "r-000001", RolledBack: true, Labels: map[string]string{"region": "north"}},
		{Name: "roma", ShopName: "Roma Termini", Phase: "Away", Since: now, Labels: south},
		{Name: "pisa", Phase: "Away", Since: now.Add(-90 * time.Hour), Labels: south},
		{Name: "region-hq", Phase: "Connected", Boxes: 3, BoxesDown: 1},
		{Name: "new"},
	})
	p := open(t, base, 1440, 700)
	p.Expect("503")
	p.signIn(dashboardtest.Admin)
	p.click(`[data-view="table"]`)
	filter := func(query, names, note string) {
		t.Helper()
		p.must(p.Eval(fmt.Sprintf(`Object.assign(document.querySelector("#filter"), {value: %q}).dispatchEvent(new Event("input"))`, query), nil))
		p.await(fmt.Sprintf(`[...document.querySelectorAll("tbody a")].map((a) => a.textContent).sort().join() === %q`, names) +
			" && " + says("#filter-note", note) + fmt.Sprintf(` && !document.querySelector("#filter-note").textContent === %t`, note == ""))
	}
	for _, row := range [][3]string{
		{"is:rolled-back", "oslo"}, {"is:back", "oslo"}, {`is:"rolled back"`, "oslo"}, {"is:offline", "pisa,roma"}, {"is:lost", "pisa"},
		{"is:offline-too-long", "pisa"}, {"is:at-risk", "region-hq"}, {"is:short", "region-hq"}, {"is:never-connected", "new"},
		{"is:connected", "oslo,region-hq"}, {"at:r-000001", "oslo"}, {`cause="a node is down"`, "region-hq"},
		{"region=south ROM", "roma"}, {"termini", "roma"}, {"region in (south, north) is:offline", "pisa,roma"}, {`"region"`, "region-hq"},
		{"region", "oslo,pisa,roma", "have the label “region”"}, {"regoin=south", "", "No site has the label “regoin”"},
		{"image:shop/pos:4.1", "oslo,roma"}, {"image:shop/pos:4.1,region=south", "roma"}, {"image:x", "", "the index is <b>not</b> ready"},
		{"is:sad", "", "“sad” is not a state"}, {"site:oslo", "", "“site:” is unknown"}, {`cause="a`, "", "not closed"},
		{strings.Repeat("a", 2001), "", "at most 2000"}, {"region in (south", "", "cannot be read. Expected “,” or “)” after “south”."},
	} {
		filter(row[0], row[1], row[2])
	}
	p.await(`document.querySelector("#filter").ariaInvalid === "true"`)
	p.shot("filter-error")

	// A label that arrives in an update may be empty too.
	filter("pilot=", "", "No site has")
	hub.Fleet.Put(dashboard.Site{Name: "new", Labels: map[string]string{"pilot": ""}})
	p.await(says("tbody", "new") + " && " + says("#shown", "1 of 5"))
	hub.Fleet.Put(dashboard.Site{Name: "new", ShopName: "Bærum Vest", Labels: map[string]string{"pilot": ""}})
	filter("bærum", "new", "")
}
