package apidoc

import (
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/kube-openapi/pkg/spec3"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"

	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/internal/checktest"
)

const root = "../../../.."

type inner struct {
	Hidden int     `json:"name"`
	Share  float64 `json:"share"`
}

type sample struct {
	inner
	// Name hides a field of inner.
	// +required
	Name   string           `json:"name"`
	Tags   []string         `json:"tags"`
	Counts map[string]uint8 `json:"counts,omitempty"`
	At     time.Time        `json:"at,omitzero"`
	Key    []byte           `json:"key,omitempty"`
	ID     int64            `json:"id,string"`
	Secret string           `json:"-"`
}

func answering[T any](name string) route.Route {
	return route.Route{Pattern: "POST /" + name, Name: name, Handler: route.Writes[T](http.StatusOK, nil)}
}

func sampleSchema(t *testing.T, rows ...route.Route) *spec.Schema {
	t.Helper()
	var doc spec3.OpenAPI
	checktest.NoError(t, json.Unmarshal(checktest.Must(OpenAPI(root, []route.Group{{Routes: rows}})), &doc))
	return doc.Components.Schemas[schemaName(reflect.TypeFor[sample]())]
}

func TestASchemaAgreesWithEncodingJSON(t *testing.T) {
	schema := sampleSchema(t, answering[sample]("a"))
	full := sample{inner{1, 0.5}, "a", []string{"b"}, map[string]uint8{"c": 1}, time.Now(), []byte("d"), 7, "e"}
	for _, row := range []struct {
		value sample
		keys  []string
	}{
		{sample{}, slices.Sorted(slices.Values(schema.Required))},
		{full, slices.Sorted(maps.Keys(schema.Properties))},
	} {
		var written map[string]any
		checktest.NoError(t, json.Unmarshal(checktest.Must(json.Marshal(row.value)), &written))
		checktest.NoError(t, validate.AgainstSchema(schema, written, strfmt.Default))
		if got := slices.Sorted(maps.Keys(written)); !slices.Equal(got, row.keys) {
			t.Errorf("the JSON has %v, and the schema says %v", got, row.keys)
		}
		for key := range written {
			wrong := maps.Clone(written)
			wrong[key] = true
			if validate.AgainstSchema(schema, wrong, strfmt.Default) == nil {
				t.Errorf("the schema takes a boolean for %s", key)
			}
		}
	}
}

func TestCommentsBecomeDescriptions(t *testing.T) {
	got := sampleSchema(t, answering[sample]("a")).Properties["name"].Description
	if got != "Name hides a field of inner." {
		t.Errorf("got %q", got)
	}
}

func TestARequestHasNoRequiredFields(t *testing.T) {
	taking := answering[string]("b")
	taking.Request = sample{}
	if got := sampleSchema(t, answering[sample]("a"), taking).Required; len(got) > 0 {
		t.Errorf("required: %v", got)
	}
}

func TestWhatCannotBeDescribedIsAnError(t *testing.T) {
	type Sample struct{}
	for want, rows := range map[string][]route.Route{
		"have the name a":     {answering[string]("a"), answering[int]("a")},
		"would be the schema": {answering[sample]("a"), answering[Sample]("b")},
		"has no JSON schema":  {answering[chan int]("a")},
	} {
		_, err := OpenAPI(root, []route.Group{{Routes: rows}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
