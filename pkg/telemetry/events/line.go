package events

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// container is the name under which events arrive. No pod can have it, because of the dot.
const container = "kubernetes.events"

// line is the JSON text of an event.
type line struct {
	Kind    string `json:"kind,omitempty"`
	Name    string `json:"name,omitempty"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
	Count   int32  `json:"count,omitempty"`
	Source  string `json:"source,omitempty"`
}

// trim keeps what logOf needs. The API limits few of the texts, and the cache holds each event for an hour.
func trim(item any) (any, error) {
	e, ok := item.(*corev1.Event)
	if !ok {
		return item, nil
	}
	clip := func(text string, sizeBytes int) string { return strings.Clone(text[:min(len(text), sizeBytes)]) }
	out := &corev1.Event{
		InvolvedObject: corev1.ObjectReference{Kind: clip(e.InvolvedObject.Kind, 63), Name: clip(e.InvolvedObject.Name, 253)},
		Reason:         clip(e.Reason, 128), Message: clip(e.Message, 1024), Count: e.Count, LastTimestamp: e.LastTimestamp,
		ReportingController: clip(cmp.Or(e.Source.Component, e.ReportingController), 128),
	}
	out.Namespace, out.Name, out.ResourceVersion = e.Namespace, e.Name, e.ResourceVersion
	if e.Series != nil {
		out.Count, out.LastTimestamp.Time = e.Series.Count, e.Series.LastObservedTime.Time
	} else if e.LastTimestamp.IsZero() {
		out.LastTimestamp.Time = e.EventTime.Time
	}
	return out, nil
}

// spurious recognises the warning of an API server that has lost the race to create the default ServiceCIDR, and
// compares its flags with the empty answer. No stored ServiceCIDR is empty.
func spurious(e *corev1.Event) bool {
	return e.Reason == "KubernetesDefaultServiceCIDRInconsistent" && strings.Contains(e.Message, "ServiceCIDR [] ")
}

func logOf(e *corev1.Event, now time.Time) telemetry.Log {
	// The author of an event sets its time, and a receiver may refuse a whole batch for one absurd time.
	at := e.LastTimestamp.Time
	if at.After(now) || now.Sub(at) > 24*time.Hour {
		at = now
	}
	about := e.InvolvedObject
	l := line{about.Kind, about.Name, e.Reason, e.Message, e.Count, e.ReportingController}.log(at)
	if l.Namespace = e.Namespace; about.Kind == "Pod" {
		l.Pod = about.Name
	}
	return l
}

func droppedLog(count int, now time.Time) telemetry.Log {
	return line{Reason: "EventsDropped", Message: fmt.Sprintf("%d warning events exceeded the limit of %d a minute", count, perMinute), Source: "atoll"}.log(now)
}

func (l line) log(at time.Time) telemetry.Log {
	text, _ := json.Marshal(l) // strings and numbers
	return telemetry.Log{Container: container, Lines: []telemetry.Line{{Nanos: at.UnixNano(), Stderr: true, Text: string(text)}}}
}
