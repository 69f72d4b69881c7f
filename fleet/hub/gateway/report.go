package gateway

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// usualReportBytes bounds what is allocated on the word of a site's Content-Length.
const usualReportBytes = 64 << 10

// readReport is wire.Decode and Check with a quarter of the garbage. Reports are the largest documents that sites send,
// and after a first push all sites send one with every app.
func readReport(r *http.Request) (*wire.Report, error) {
	body := bytes.NewBuffer(make([]byte, 0, min(max(r.ContentLength, 0), usualReportBytes)+bytes.MinRead))
	if _, err := body.ReadFrom(io.LimitReader(r.Body, wire.MaxReport+1)); err != nil {
		return nil, err
	}
	if body.Len() > wire.MaxReport {
		return nil, fmt.Errorf("document of more than %d bytes", wire.MaxReport)
	}
	report := &wire.Report{Apps: make([]wire.AppStatus, 0, min(bytes.Count(body.Bytes(), []byte(`"state":`)), wire.MaxApps))}
	if err := json.Unmarshal(body.Bytes(), report); err != nil {
		return nil, err
	}
	return report, report.Check()
}
