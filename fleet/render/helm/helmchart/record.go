package helmchart

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Record holds what a chart has generated at one site. It is a secret.
//
// A value is recognised by the fields that it affects, not by the position of its call: a new chart version that moves its
// templates or generates one more password must not give the database's password to something else.
type Record []Generated

// Generated is the result of one call.
type Generated struct {
	Func   string          `json:"func"`
	Args   string          `json:"args"`   // a digest
	Fields []string        `json:"fields"` // sorted, as Secret/db/data/password
	Result json.RawMessage `json:"result"`
}

// match pairs the calls of a rendering with recorded values: for each call the index in the record, or -1. The pairs that
// share the largest part of their fields come first.
func (r Record) match(calls []Generated) []int {
	type pair struct {
		call, recorded int
		score          float64
	}
	var pairs []pair
	for i, c := range calls {
		for j, g := range r {
			if score := similarity(c.Fields, g.Fields); score > 0 && interchangeable(c.Func, g.Func) {
				pairs = append(pairs, pair{i, j, score})
			}
		}
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return cmp.Compare(b.score, a.score) })
	matches := slices.Repeat([]int{-1}, len(calls))
	for _, p := range pairs {
		if matches[p.call] < 0 && !slices.Contains(matches, p.recorded) {
			matches[p.call] = p.recorded
		}
	}
	return matches
}

// interchangeable lets a password survive a chart's change from one kind of random text to another.
func interchangeable(a, b string) bool {
	text := func(name string) bool { return name != "now" && slices.Contains(independent(), name) }
	return a == b || (text(a) && text(b))
}

// similarity is the share of two values' fields that they have in common. Where both are in Secrets, only those count.
func similarity(a, b []string) float64 {
	inSecrets := func(fields []string) []string {
		return slices.DeleteFunc(slices.Clone(fields), func(field string) bool { return !strings.HasPrefix(field, "Secret/") })
	}
	if x, y := inSecrets(a), inSecrets(b); len(x) > 0 && len(y) > 0 {
		a, b = x, y
	}
	shared := 0
	for _, field := range a {
		if _, found := slices.BinarySearch(b, field); found {
			shared++
		}
	}
	return float64(shared) / float64(max(1, len(a)+len(b)-shared))
}

// answers reports whether a recorded value is still right for a call.
func (g Generated) answers(c call, now time.Time) bool {
	return slices.Contains(independent(), c.name) || (g.Args == argsDigest(c) && !g.expiring(now))
}

// expiring reports whether the value is a certificate in the last fifth of its life, or one made by a clock that was far
// ahead.
func (g Generated) expiring(now time.Time) bool {
	var pair certificate
	if json.Unmarshal(g.Result, &pair) != nil {
		return false
	}
	block, _ := pem.Decode([]byte(pair.Cert))
	if block == nil {
		return false
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return false
	}
	return now.After(cert.NotAfter.Add(-cert.NotAfter.Sub(cert.NotBefore)/5)) || now.Before(cert.NotBefore.Add(-24*time.Hour))
}

func argsDigest(c call) string {
	text, err := json.Marshal(c.args)
	if err != nil {
		text = fmt.Append(nil, c.args)
	}
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// affectedFields lists, sorted, the fields that differ between two renderings.
func affectedFields(a, b texts) []string {
	before, after := changed(a, b)
	old, now := flatten(before), flatten(after)
	var fields []string
	for field, value := range old {
		if other, there := now[field]; !there || other != value {
			fields = append(fields, field)
		}
	}
	slices.Sort(fields)
	return fields
}

func flatten(documents []Document) map[string]string {
	fields := map[string]string{}
	for _, d := range documents {
		var object wire.Manifest
		if json.Unmarshal(d.JSON, &object) != nil {
			continue
		}
		metadata, _ := object["metadata"].(wire.Manifest)
		flattenInto(fields, fmt.Sprint(object["kind"], "/", metadata["name"]), object)
	}
	return fields
}

// flattenInto names list items by their name where they have one, and a Secret's stringData as its data, because charts
// change both without changing what a value is for.
func flattenInto(fields map[string]string, at string, node any) {
	switch x := node.(type) {
	case wire.Manifest:
		for key, child := range x {
			if key == "stringData" {
				key = "data"
			}
			flattenInto(fields, at+"/"+key, child)
		}
	case []any:
		for i, child := range x {
			item, _ := child.(wire.Manifest)
			name, _ := item["name"].(string)
			flattenInto(fields, at+"/"+cmp.Or(name, strconv.Itoa(i)), child)
		}
	default:
		fields[at] += fmt.Sprintln(x)
	}
}
