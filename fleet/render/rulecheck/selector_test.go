package rulecheck

import (
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/labels"
)

func TestSelector(t *testing.T) {
	sites := []Site{
		{Name: "store-1", Labels: labels.Set{"region": "south", "format": "kiosk", "ring": "ring-1"}},
		{Name: "store-2", Labels: labels.Set{"region": "north", "format": "Kiosk", "ring": "ring-2"}},
	}
	for text, want := range map[string]string{
		"":                          "",
		"region=south":              "",
		"!closed":                   "",
		"region=South":              "did you mean region=south?",
		"south":                     "did you mean region=south?",
		"Region=south":              "did you mean the label region?",
		"region=west":               "the label region is north or south",
		"store-1":                   "store-1 is the name of a site",
		"site=store-2":              "store-2 is the name of a site",
		"region=south,region=north": "did you mean region in (north,south)?",
		"region=north,format=kiosk": "none matches all of",
		"format=kiosk":              "site store-2 has format=Kiosk",
		"format in (kiosk,Kiosk)":   "",
		"region in (south,nroth)":   "names region=nroth, which no site has; did you mean north?",
		"region!=nroth":             "did you mean north?",
		"region in (south,west)":    "",
		"ring in (ring-1,ring-3)":   "",
		"ring=ring-3":               "selects no site",
		"canary":                    "none has the label canary",
	} {
		selector, err := labels.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := Selector(selector, sites); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
		mayBeMeant := slices.Contains([]string{"region=west", "ring=ring-3", "canary"}, text)
		if got := Typo(selector, sites); (got == "") != (want == "" || mayBeMeant) {
			t.Errorf("%s: the typo is %q", text, got)
		}
	}
}
