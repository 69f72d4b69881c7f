package annotation

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// The annotations that send a peak to another site.
const (
	OverflowService = overflowPrefix + "-service"
	OverflowAbove   = overflowPrefix + "-above"

	overflowPrefix = "atoll.dev/overflow"
)

// ACMEPath must stay reachable at the site itself, over HTTP and without authentication, in order to get a certificate.
const ACMEPath = "/.well-known/acme-challenge"

// Overflow sends the requests beyond a number in flight to a ServiceImport. The zero value means no overflow.
type Overflow struct {
	Import string // in the Ingress's namespace
	Above  int
}

var importPattern = regexp.MustCompile(`^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$`) // leaves room for the derived Service's suffix

// IsOverflow reports whether a key, in any letter case, is meant as an annotation for overflow.
func IsOverflow(key string) bool { return strings.HasPrefix(strings.ToLower(key), overflowPrefix) }

func overflowEntries() []entry {
	return []entry{
		{OverflowService, optional, func(o *Options, v string) error {
			return matching(&o.Overflow.Import, v, importPattern, "the name of a ServiceImport in the Ingress's namespace")
		}},
		{OverflowAbove, optional, func(o *Options, v string) error {
			n, err := strconv.Atoi(v)
			if err != nil || n < 1 || n > 4000 { // a proxy holds at most 4,096 requests
				return errors.New(`a number of requests from "1" to "4000"`)
			}
			o.Overflow.Above = n
			return nil
		}},
	}
}

// settleOverflow turns overflow off unless its annotations are complete and fit the others. An empty name is valid, so
// that a variable can turn overflow off at some sites.
func (o *Options) settleOverflow(groups map[string][]string) (findings []Finding) {
	service, above := groups[OverflowService], groups[OverflowAbove]
	switch {
	case len(service) > 0 && len(above) == 0:
		findings = []Finding{{Key: service[0], Text: "lacks a threshold", Remedy: "add " + OverflowAbove}}
	case len(service) == 0 && len(above) > 0:
		findings = []Finding{{Key: above[0], Text: "lacks a ServiceImport", Remedy: "add " + OverflowService}}
	case len(service) > 0 && o.Affinity.Enabled:
		findings = []Finding{{Key: service[0], Text: "would take clients away from their pod", Remedy: "remove it, or " + nginx + "affinity"}}
	}
	if len(findings) > 0 || o.Overflow.Import == "" || o.Overflow.Above == 0 {
		o.Overflow = Overflow{}
	}
	return findings
}

// OverflowAmbiguous is the finding for an Ingress whose paths lead to several Services: one import cannot stand in for
// them all.
func OverflowAmbiguous() Finding {
	return Finding{Key: OverflowService, Text: "is on an Ingress with several Services", Remedy: "give the paths that may overflow an Ingress of their own"}
}
