package ship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/pace"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	postTimeout    = 10 * time.Minute // as long as the hub reads a request
	maxAnswerBytes = 64 << 10
	unpacedBytes   = 4 << 10
)

// post returns one outcome for each batch.
func post(ctx context.Context, hub Hub, batches []telemetry.Batch) ([]telemetry.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	data := telemetry.EncodeRequest(batches)
	var body io.Reader = bytes.NewReader(data)
	if rate := hub.BytesPerSecond() / 2; rate > 0 && len(data) > unpacedBytes { // leaves room for what begins meanwhile
		body = new(pace.Limiter).Reader(ctx, io.NopCloser(body), func() int64 { return rate })
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, hub.URL, body)
	if err != nil {
		return nil, err
	}
	request.ContentLength = int64(len(data))
	request.Header.Set("User-Agent", "") // the hello has said it
	response, err := hub.Transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("send to the hub: %w", err)
	}
	defer func() { _ = response.Body.Close() }()
	answer := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes))
	outcomes := make([]telemetry.Outcome, len(batches))
	switch response.StatusCode {
	case http.StatusNoContent:
		return outcomes, nil
	case http.StatusOK:
		if answer.Decode(&outcomes) != nil || len(outcomes) != len(batches) {
			return nil, errors.New("the hub's answer is incomplete")
		}
		return outcomes, nil
	case http.StatusNotFound:
		return nil, remedy.Wrap(errors.New("the hub does not know telemetry"), "upgrade the hub")
	}
	var problem struct{ Detail string }
	_ = answer.Decode(&problem) // the status says enough
	return nil, fmt.Errorf("the hub answers with status %d: %.300s", response.StatusCode, problem.Detail)
}
