package relay

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/klauspost/compress/s2"
	"github.com/prometheus/common/model"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/remedy"
)

// maxAhead bounds how far a sample may lie in the future. Prometheus accepts only samples within an hour of its newest,
// so one site with a wrong clock could otherwise lock out all the others.
const maxAhead = 10 * time.Minute

// encodeMetrics returns a WriteRequest of remote write 1.0 whose series all have the labels site and node.
func (r *Relay) encodeMetrics(site string, b telemetry.Batch, plain []byte) (payload, error) {
	all, err := telemetry.DecodeSeries(plain)
	if err != nil {
		return payload{}, err
	}
	p := payload{items: telemetry.CountSamples(all), header: http.Header{
		"Content-Type": {"application/x-protobuf"}, "Content-Encoding": {"snappy"}, "X-Prometheus-Remote-Write-Version": {"0.1.0"},
	}}
	if !utf8.ValidString(b.Node) {
		return p, telemetry.ErrMalformed
	}
	limit := r.cfg.Now().Add(maxAhead).UnixMilli()
	var request, series []byte
	for _, s := range all {
		if err := checkLabels(s.Labels); err != nil {
			return p, err
		}
		if slices.ContainsFunc(s.Samples, func(sample telemetry.Sample) bool { return sample.Millis > limit }) {
			return p, remedy.Wrap(fmt.Errorf("the samples are more than %s ahead of the hub's clock", maxAhead), "correct the node's clock")
		}
		s.Labels = telemetry.SetLabel(telemetry.SetLabel(s.Labels, "site", site), "node", b.Node)
		series = appendSeries(series[:0], s)
		request = protowire.AppendBytes(protowire.AppendTag(request, 1, protowire.BytesType), series)
	}
	p.body = s2.EncodeSnappy(nil, request)
	return p, nil
}

// checkLabels refuses a name that stands twice, by which a site could keep a `site` label of its own choice.
func checkLabels(labels []telemetry.Label) error {
	named := false
	for i, l := range labels {
		if !model.LegacyValidation.IsValidLabelName(l.Name) || !utf8.ValidString(l.Value) || (i > 0 && labels[i-1].Name >= l.Name) {
			return fmt.Errorf("%w: label %.60q is invalid or out of order", telemetry.ErrMalformed, l.Name)
		}
		named = named || (l.Name == telemetry.NameLabel && model.LegacyValidation.IsValidMetricName(l.Value))
	}
	if !named {
		return fmt.Errorf("%w: a series has no valid name", telemetry.ErrMalformed)
	}
	return nil
}

// appendSeries writes a prometheus.TimeSeries. Its three messages are not worth linking Prometheus's generated code.
func appendSeries(out []byte, s telemetry.Series) []byte {
	for _, l := range s.Labels {
		out = protowire.AppendTag(out, 1, protowire.BytesType)
		out = protowire.AppendVarint(out, uint64(2+protowire.SizeBytes(len(l.Name))+protowire.SizeBytes(len(l.Value))))
		out = protowire.AppendString(protowire.AppendTag(out, 1, protowire.BytesType), l.Name)
		out = protowire.AppendString(protowire.AppendTag(out, 2, protowire.BytesType), l.Value)
	}
	for _, sample := range s.Samples {
		out = protowire.AppendTag(out, 2, protowire.BytesType)
		out = protowire.AppendVarint(out, uint64(2+protowire.SizeFixed64()+protowire.SizeVarint(uint64(sample.Millis))))
		out = protowire.AppendFixed64(protowire.AppendTag(out, 1, protowire.Fixed64Type), math.Float64bits(sample.Value))
		out = protowire.AppendVarint(protowire.AppendTag(out, 2, protowire.VarintType), uint64(sample.Millis))
	}
	return out
}
