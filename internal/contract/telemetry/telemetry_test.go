package telemetry_test

import (
	"bytes"
	"errors"
	"math"
	"os"
	"os/exec"
	"reflect"
	"testing"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
)

func someSeries() []telemetry.Series {
	s := telemetry.Series{Labels: []telemetry.Label{{Name: "__name__", Value: "atoll_node_cpu_seconds_total"}, {Name: "mode", Value: "busy"}}}
	for i, v := range []float64{0, 0.07, -3.5, 1.0 / 3, 1e15 - 1, -1e15 + 1, 1e300, math.Copysign(0, -1), math.Inf(1), math.NaN(), 12345.67} {
		s.Samples = append(s.Samples, telemetry.Sample{Millis: 1798300000000 + int64(i)*60000, Value: v})
	}
	return []telemetry.Series{s}
}

func someLogs() []telemetry.Log {
	return []telemetry.Log{{Namespace: "shop", Pod: "pos", Container: "app", Lines: []telemetry.Line{
		{Nanos: 1798300000123456789, Text: "sold"}, {Nanos: 5, Stderr: true, Text: "\xff"}, {Nanos: 6},
	}}}
}

func TestValuesKeepEveryBit(t *testing.T) {
	want := someSeries()[0]
	got, err := telemetry.DecodeSeries(telemetry.EncodeSeries(someSeries()))
	if err != nil || got[0].Key() != want.Key() {
		t.Fatal(got, err)
	}
	for i, s := range want.Samples {
		if g := got[0].Samples[i]; g.Millis != s.Millis || math.Float64bits(g.Value) != math.Float64bits(s.Value) {
			t.Errorf("%v became %v", s, g)
		}
	}
}

// The file was written by version 1, whose spools and sites must stay readable. A changed dictionary fails here.
func TestVersion1StaysReadable(t *testing.T) {
	data, err := os.ReadFile("testdata/request-v1")
	batches, decodeErr := telemetry.DecodeRequest(data)
	if err := errors.Join(err, decodeErr); err != nil || len(batches) != 2 || batches[1].Node != "n2" || batches[1].Last != 9 {
		t.Fatal(batches, err)
	}
	series, err := telemetry.Decompress(batches[0].Data)
	if err != nil || !bytes.Equal(series, telemetry.EncodeSeries(someSeries())) {
		t.Errorf("series: %q, %v", series, err)
	}
	plain, err := telemetry.Decompress(batches[1].Data)
	if logs, decodeErr := telemetry.DecodeLogs(plain); errors.Join(err, decodeErr) != nil || !reflect.DeepEqual(logs, someLogs()) {
		t.Errorf("logs: %v, %v, %v", logs, err, decodeErr)
	}
}

func TestDecompressIsBounded(t *testing.T) {
	if _, err := telemetry.Decompress(telemetry.Compress(make([]byte, telemetry.MaxPlainBytes+1))); !errors.Is(err, telemetry.ErrMalformed) {
		t.Error(err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(telemetry.EncodeSeries(someSeries()))
	f.Add(telemetry.EncodeLogs(someLogs()))
	f.Add(telemetry.EncodeRequest([]telemetry.Batch{{Node: "n1", Data: telemetry.Compress([]byte("x"))}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = telemetry.Decompress(data)
		if batches, err := telemetry.DecodeRequest(data); err == nil {
			if again, err := telemetry.DecodeRequest(telemetry.EncodeRequest(batches)); err != nil || !reflect.DeepEqual(again, batches) {
				t.Errorf("%v became %v, %v", batches, again, err)
			}
		}
		if logs, err := telemetry.DecodeLogs(data); err == nil {
			if again, err := telemetry.DecodeLogs(telemetry.EncodeLogs(logs)); err != nil || !reflect.DeepEqual(again, logs) {
				t.Errorf("%v became %v, %v", logs, again, err)
			}
		}
		if series, err := telemetry.DecodeSeries(data); err == nil {
			once := telemetry.EncodeSeries(series)
			if again, err := telemetry.DecodeSeries(once); err != nil || !bytes.Equal(telemetry.EncodeSeries(again), once) {
				t.Errorf("%v became %v, %v", series, again, err)
			}
		}
	})
}

func TestShippedRulesAndConfiguration(t *testing.T) {
	for _, args := range [][]string{
		{"check", "rules", "rules.yaml"}, {"test", "rules", "rules_test.yaml"}, {"check", "config", "--syntax-only", "prometheus.yaml"},
	} {
		cmd := exec.Command(telemetrytest.Binary(t, "promtool"), args...)
		cmd.Dir = "../../../manifests/examples/monitoring"
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", args, err, out)
		}
	}
}
