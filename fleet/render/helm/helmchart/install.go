package helmchart

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Site is what a chart's templates see of a site.
type Site struct {
	Upgrade  bool
	Revision int
	Lookup   Lookup
	Now      time.Time
	Record   Record  // what the chart has generated here before
	Foreign  Foreign // may be nil
}

// Install renders a chart for a site, and returns the record to keep. The caller must store the record before it applies
// the output. Values that this rendering did not use stay in the record: a chart that finds its Secret with lookup
// generates nothing, and needs the value again when that Secret is lost.
func Install(ctx context.Context, spec *wire.Chart, site Site) (Output, Record, error) {
	base := pass{upgrade: site.Upgrade, revision: site.Revision, lookup: once(site.Lookup)}
	calls, rendered, err := probe(ctx, spec, base)
	if err != nil {
		return Output{}, nil, err
	}
	inherited, err := inherit(calls, rendered, spec.Namespace, site)
	if err != nil {
		return Output{}, nil, err
	}
	record := slices.Clone(site.Record)
	if len(calls) > 0 {
		base.generate = replay(calls, &record, inherited, site.Now)
		if rendered, err = base.run(spec); err != nil {
			return Output{}, nil, err
		}
	}
	out := split(rendered)
	if len(out.Problems) > 0 {
		return Output{}, nil, fmt.Errorf("%s: %s", out.Problems[0].Source, out.Problems[0].Text)
	}
	if err := inherited.verify(out); err != nil {
		return Output{}, nil, err
	}
	return out, record, nil
}

// probe renders with placeholders, and again for each call with that call's other placeholder, to find the fields that the
// call affects. The calls' results are their first placeholders.
func probe(ctx context.Context, spec *wire.Chart, p pass) ([]Generated, texts, error) {
	first := &placeholders{}
	var results []json.RawMessage
	p.generate = func(c call) (json.RawMessage, error) {
		result, err := first.generate(c)
		results = append(results, result)
		return result, err
	}
	rendered, err := p.run(spec)
	if err != nil {
		return nil, texts{}, err
	}
	calls := make([]Generated, len(first.names))
	for i, name := range first.names {
		if err := ctx.Err(); err != nil {
			return nil, texts{}, err
		}
		calls[i].Func, calls[i].Result = name, results[i]
		p.generate = (&placeholders{vary: func(index int) bool { return index == i }}).generate
		if other, err := p.run(spec); err == nil {
			calls[i].Fields = affectedFields(rendered, other)
		} else {
			calls[i].Fields = []string{fmt.Sprint("call/", i)} // the position is all that is known of it
		}
	}
	return calls, rendered, nil
}

// replay answers calls from the record, and adds to the record what is inherited or has to be generated.
func replay(calls []Generated, record *Record, inherited inheritance, now time.Time) generator {
	matches, next := record.match(calls), 0
	return func(c call) (json.RawMessage, error) {
		i := next
		next++
		if i >= len(calls) || calls[i].Func != c.name || len(calls[i].Fields) == 0 {
			return c.real() // nothing that is installed depends on it
		}
		j := matches[i]
		if j >= 0 && (*record)[j].answers(c, now) {
			(*record)[j].Fields = calls[i].Fields
			return (*record)[j].Result, nil
		}
		if old, ok := inherited[i]; ok {
			c.real = func() (json.RawMessage, error) { return json.Marshal(old.result) }
		}
		result, err := c.real()
		if err != nil {
			return nil, err
		}
		made := Generated{Func: c.name, Args: argsDigest(c), Fields: calls[i].Fields, Result: result}
		if j >= 0 {
			(*record)[j] = made
		} else {
			*record = append(*record, made)
		}
		return result, nil
	}
}

// once asks the cluster once for each object, so that all passes see the same cluster.
func once(lookup Lookup) Lookup {
	known := map[[4]string]wire.Manifest{}
	return func(apiVersion, kind, namespace, name string) (wire.Manifest, error) {
		key := [4]string{apiVersion, kind, namespace, name}
		if known[key] == nil {
			object, err := lookup(apiVersion, kind, namespace, name)
			if err != nil {
				return nil, err
			}
			known[key] = object
		}
		return runtime.DeepCopyJSON(known[key]), nil // templates may change what they get
	}
}
