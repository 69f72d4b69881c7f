package auditlog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// maxLineBytes stays below the limits of common log stores, which may refuse a whole batch for one line.
const maxLineBytes = 128 << 10

// event has the fields of Kubernetes' audit events that the reader needs, and the time of a session's event.
type event struct {
	Time, StageTimestamp          time.Time
	Annotations                   map[string]string
	ObjectRef                     struct{ Resource string }
	RequestObject, ResponseObject json.RawMessage
	ResponseStatus                struct {
		Code    int
		Message string
	}
}

func (e event) at() time.Time { return cmp.Or(e.StageTimestamp, e.Time).UTC() }

func parse(raw []byte) (e event, ok bool) {
	err := json.Unmarshal(raw, &e)
	return e, err == nil && !e.at().IsZero()
}

func (c *Chunk) addLine(raw []byte) {
	e, ok := parse(raw)
	if !ok {
		c.addGap("a line is damaged or is not JSON", 0)
		// After a power cut or a full disk, the next event follows the torn one on the same line.
		raw = raw[max(0, bytes.LastIndex(raw, []byte(`{"kind":"Event"`)), bytes.LastIndex(raw, []byte(`{"time":`))):]
		e, ok = parse(raw)
	}
	if !ok {
		return
	}
	c.checkSequence(e)
	raw = withoutValues(raw, e)
	if len(raw) > maxLineBytes {
		raw = raw[:maxLineBytes]
		c.addGap("an event was cut off at 128 KiB", 0)
	}
	if c.Gap != nil && c.Gap.Before.IsZero() {
		c.Gap.Before = e.at()
	}
	c.Next.Nanos = e.at().UnixNano()
	c.Lines = append(c.Lines, telemetry.Line{Nanos: c.Next.Nanos, Text: string(raw)})
}

// checkSequence compares an event with the one before. Sessions, custom policies and older versions have no numbers.
func (c *Chunk) checkSequence(e event) {
	run, expected := e.Annotations[telemetry.AuditRun], c.Next.Number+1
	number, _ := strconv.ParseUint(e.Annotations[telemetry.AuditNumber], 10, 64)
	if run != c.Next.Run {
		expected = 1
		if c.Next.Run != "" && !c.Next.Stopped {
			c.addGap("no clean stop of the API server is recorded, so its last events may be lost", 0)
		}
	}
	if c.Next.Nanos != 0 && number > expected {
		c.addGap("numbered events are not in the files", number-expected)
	}
	// A connection that outlives the API server's drain can add an event after the last one.
	c.Next.Stopped = e.Annotations[telemetry.AuditLast] != "" || (c.Next.Stopped && run == c.Next.Run)
	c.Next.Run, c.Next.Number = run, number
}

func (c *Chunk) addGap(cause string, events uint64) {
	if c.Gap == nil {
		c.Gap = &Gap{Cause: cause}
		if c.Next.Nanos != 0 {
			c.Gap.After = time.Unix(0, c.Next.Nanos).UTC()
		}
	}
	if !strings.Contains(c.Gap.Cause, cause) {
		c.Gap.Cause += "; " + cause
	}
	c.Gap.Events, c.Gap.Before = c.Gap.Events+events, time.Time{}
}

// withoutValues removes what can hold a Secret's value or a token: the bodies that a custom policy records, and error
// messages about Secrets, which versions up to 0.4 wrote too.
func withoutValues(raw []byte, e event) []byte {
	quotesSecret := e.ObjectRef.Resource == "secrets" && e.ResponseStatus.Message != ""
	if !quotesSecret && e.RequestObject == nil && e.ResponseObject == nil {
		return raw
	}
	var fields map[string]json.RawMessage // keeps the fields that this version does not know
	_ = json.Unmarshal(raw, &fields)      // parse has accepted the object
	delete(fields, "requestObject")
	delete(fields, "responseObject")
	if quotesSecret {
		fields["responseStatus"] = []byte(`{"code":` + strconv.Itoa(e.ResponseStatus.Code) + `}`)
	}
	raw, _ = json.Marshal(fields) // all values are valid JSON
	return raw
}
