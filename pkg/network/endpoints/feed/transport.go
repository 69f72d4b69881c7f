package feed

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
)

// Transport answers a Kubernetes client's list and watch requests for the paths in Feeds. Next gets all other requests.
type Transport struct {
	Feeds map[string]*Feed // by path, such as /api/v1/services
	Next  http.RoundTripper
}

// RoundTrip implements http.RoundTripper. It answers in JSON: clients decode by the response's content type.
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	f := t.Feeds[r.URL.Path]
	if f == nil || r.Method != http.MethodGet {
		return t.Next.RoundTrip(r)
	}
	var options metav1.ListOptions
	query := r.URL.Query()
	if err := metav1.Convert_url_Values_To_v1_ListOptions(&query, &options, nil); err != nil {
		return failure(r, apierrors.NewBadRequest(err.Error()))
	}
	if !options.Watch {
		list, err := f.List(r.Context(), options)
		if err != nil {
			return failure(r, err)
		}
		return whole(r, http.StatusOK, list)
	}
	w, err := f.Watch(r.Context(), options)
	if err != nil {
		return failure(r, err)
	}
	return response(r, http.StatusOK, &eventReader{watch: w}), nil
}

// WrappedRoundTripper lets client-go reach the real transport, to close idle connections.
func (t Transport) WrappedRoundTripper() http.RoundTripper { return t.Next }

func failure(r *http.Request, err error) (*http.Response, error) {
	var known *apierrors.StatusError
	if !errors.As(err, &known) {
		return nil, err
	}
	status := known.Status()
	status.Kind, status.APIVersion = "Status", "v1"
	return whole(r, int(status.Code), &status)
}

func whole(r *http.Request, code int, object runtime.Object) (*http.Response, error) {
	body, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}
	return response(r, code, io.NopCloser(bytes.NewReader(body))), nil
}

func response(r *http.Request, code int, body io.ReadCloser) *http.Response {
	header := http.Header{"Content-Type": {runtime.ContentTypeJSON}}
	return &http.Response{StatusCode: code, Header: header, Body: body, ContentLength: -1, Request: r}
}

// eventReader is the body of a watch response.
type eventReader struct {
	watch   watch.Interface
	pending []byte
}

func (e *eventReader) Read(p []byte) (n int, err error) {
	if len(e.pending) == 0 {
		event, ok := <-e.watch.ResultChan()
		if !ok {
			return 0, io.EOF
		}
		e.pending, err = json.Marshal(metav1.WatchEvent{Type: string(event.Type), Object: runtime.RawExtension{Object: event.Object}})
		if err != nil {
			return 0, err
		}
	}
	n = copy(p, e.pending)
	e.pending = e.pending[n:]
	return n, nil
}

func (e *eventReader) Close() error {
	e.watch.Stop()
	return nil
}
