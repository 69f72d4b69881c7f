package relay

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// maxRuns bounds the runs of lines in a batch, each of which repeats the names of the site and the node.
const maxRuns = 20_000

// encodeLogs returns an ExportLogsServiceRequest, which has the fields of LogsData.
func (r *Relay) encodeLogs(site string, b telemetry.Batch, plain []byte) (payload, error) {
	logs, err := telemetry.DecodeLogs(plain)
	if err != nil {
		return payload{}, err
	}
	p := payload{items: telemetry.CountLines(logs), otlp: true, header: http.Header{"Content-Type": {"application/x-protobuf"}}}
	if len(logs) > maxRuns {
		return p, telemetry.ErrMalformed
	}
	request, scopes := &logspb.LogsData{}, map[[3]string]*logspb.ScopeLogs{}
	streams := map[bool]*commonpb.KeyValue{false: attribute("log.iostream", "stdout"), true: attribute("log.iostream", "stderr")}
	batchID, number := fmt.Sprintf("%x-%d-", b.Spool, b.Last), 0
	for _, l := range logs {
		key := [3]string{l.Namespace, l.Pod, l.Container}
		if scopes[key] == nil {
			scopes[key] = &logspb.ScopeLogs{}
			request.ResourceLogs = append(request.ResourceLogs, &logspb.ResourceLogs{
				ScopeLogs: []*logspb.ScopeLogs{scopes[key]},
				Resource: &resourcepb.Resource{Attributes: append([]*commonpb.KeyValue{
					attribute("k8s.cluster.name", site), attribute("k8s.node.name", b.Node), attribute("k8s.namespace.name", l.Namespace),
					attribute("k8s.pod.name", l.Pod), attribute("k8s.container.name", l.Container), attribute("service.name", l.Container),
				}, auditAttributes(b)...)},
			})
		}
		for _, line := range l.Lines {
			number++
			scopes[key].LogRecords = append(scopes[key].LogRecords, &logspb.LogRecord{
				TimeUnixNano: uint64(line.Nanos), ObservedTimeUnixNano: uint64(line.Nanos), Body: text(line.Text),
				// The ID lets a receiver find the repeats that the marks cannot prevent.
				Attributes: []*commonpb.KeyValue{streams[line.Stderr], attribute("log.record.uid", batchID+strconv.Itoa(number))},
			})
		}
	}
	p.body, err = proto.Marshal(request)
	return p, err
}

// auditAttributes depend on the stream alone, so that no name or output of a pod can produce them. The instance keeps
// the nodes' backlogs apart in a store that wants each stream in order.
func auditAttributes(b telemetry.Batch) []*commonpb.KeyValue {
	if b.Stream != telemetry.Audit {
		return nil
	}
	return []*commonpb.KeyValue{attribute("service.namespace", "atoll.audit"), attribute("service.instance.id", b.Node)}
}

func attribute(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: text(value)}
}

// text replaces what is not UTF-8, which a protobuf string cannot hold.
func text(s string) *commonpb.AnyValue {
	return &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: strings.ToValidUTF8(s, "\uFFFD")}}
}

// partialSuccess reads an ExportLogsServiceResponse. Its generated code would bring gRPC into this package.
func partialSuccess(response []byte) (rejected int64, message string) {
	partial := fieldOf(response, 1, protowire.BytesType)
	count, _ := protowire.ConsumeVarint(fieldOf(partial, 1, protowire.VarintType))
	return int64(count), string(fieldOf(partial, 2, protowire.BytesType))
}

// fieldOf returns the value of a message's field, or nil.
func fieldOf(message []byte, field protowire.Number, kind protowire.Type) []byte {
	for len(message) > 0 {
		number, wireType, length := protowire.ConsumeField(message)
		if length < 0 {
			return nil
		}
		if number == field && wireType == kind {
			_, _, tagLength := protowire.ConsumeTag(message)
			value := message[tagLength:length]
			if kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			return value
		}
		message = message[length:]
	}
	return nil
}
