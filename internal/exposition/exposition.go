// Package exposition reads a pod's page of metrics, for metric rules and for telemetry.
//
// Prometheus's own parsers read the samples, in the text format and in OpenMetrics, whatever the Content-Type says. The
// parsers get one line at a time, so that a page of many megabytes costs only the memory of the series that are kept.
// Timestamps and exemplars are dropped.
package exposition

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

const (
	maxPageBytes = 16 << 20
	// maxKeptBytes bounds the lines that are kept, and any single line.
	maxKeptBytes = 1 << 20
)

// ErrTooMuchKept means that Filter.Keep has chosen too many series.
var ErrTooMuchKept = fmt.Errorf("the chosen series take more than %d MiB", maxKeptBytes>>20)

// Filter chooses a page's series.
type Filter struct {
	// Keep is asked with the names of samples and of their families. Either name keeps a sample.
	Keep func(name string) bool
	// Tolerant skips the lines of other metrics unparsed, so that their mistakes do not matter.
	Tolerant bool
}

// Read parses the body of a response. Errors quote nothing of the page, so they may leave the site.
func Read(response *http.Response, filter Filter) (*Page, error) {
	body, contentType := io.Reader(response.Body), response.Header.Get("Content-Type")
	if response.Header.Get("Content-Encoding") == "gzip" {
		var err error
		if body, err = gzip.NewReader(body); err != nil {
			return nil, errors.New("the answer is declared as gzip, and is not")
		}
	}
	// Web frameworks label real metrics as HTML. But a web page mentions no metric, and would pass for an idle app.
	for _, foreign := range []string{"html", "json", "protobuf"} {
		filter.Tolerant = filter.Tolerant && !strings.Contains(contentType, foreign)
	}
	limited := &io.LimitedReader{R: body, N: maxPageBytes + 1}
	r := reader{Filter: filter, lines: bufio.NewScanner(limited), page: newPage(strings.Contains(contentType, "openmetrics"))}
	r.lines.Buffer(nil, maxKeptBytes)
	switch err := r.read(); {
	case limited.N == 0:
		return nil, fmt.Errorf("the answer is larger than %d MiB", maxPageBytes>>20)
	case errors.Is(r.lines.Err(), bufio.ErrTooLong):
		return nil, fmt.Errorf("the answer has a line of more than %d MiB", maxKeptBytes>>20)
	case r.lines.Err() != nil:
		return nil, errors.New("the answer breaks off, or takes too long")
	case err != nil:
		return nil, err
	}
	r.page.completeHistograms(filter.Keep)
	return r.page, nil
}

type reader struct {
	Filter
	lines     *bufio.Scanner
	number    int // of the current line
	keptBytes int
	page      *Page
}

func (r *reader) scan() bool {
	r.number++
	return r.lines.Scan()
}

func (r *reader) read() error {
	for r.scan() {
		switch line := bytes.TrimLeft(r.lines.Bytes(), " \t"); {
		case len(line) == 0:
		case line[0] == '#':
			r.readComment(line)
		default:
			if err := r.readSample(line); err != nil {
				return err
			}
		}
		if r.keptBytes > maxKeptBytes {
			return ErrTooMuchKept
		}
	}
	return nil
}

// readComment refuses nothing, because a sample means the same without its HELP and TYPE.
func (r *reader) readComment(line []byte) {
	words := strings.Fields(string(line[1:]))
	if len(words) == 1 && words[0] == "EOF" {
		r.page.openMetrics = true
	}
	if len(words) < 2 || (words[0] != "TYPE" && words[0] != "HELP") {
		return
	}
	family := legacyName(strings.Trim(words[1], `"`), ":")
	wanted := r.Keep(family)
	for _, suffix := range suffixes {
		wanted = wanted || r.Keep(family+suffix)
	}
	if !wanted {
		return
	}
	kind := r.page.types[family]
	if words[0] == "TYPE" && len(words) > 2 {
		kind = knownType(words[2])
	}
	r.page.types[strings.Clone(family)] = kind
	r.keptBytes += len(family)
}

func (r *reader) keeps(name string) bool { return r.Keep(name) || r.Keep(r.page.familyOf(name)) }

func (r *reader) readSample(line []byte) error {
	number, name := r.number, line
	if end := bytes.IndexAny(line, "{ \t"); end >= 0 {
		name = line[:end] // empty for a quoted name, which stands between the braces
	}
	if r.Tolerant && len(name) > 0 && !r.keeps(string(name)) {
		return nil
	}
	line = bytes.Clone(line)
	// Prometheus takes a line break in a label's value, as exporters without a client library write them.
	for open := togglesQuote(line); open && len(name) > 0 && len(line) < maxKeptBytes && r.scan(); {
		line, open = append(append(line, '\n'), r.lines.Bytes()...), !togglesQuote(r.lines.Bytes())
	}
	switch sample := parseSample(line); {
	case sample == nil && r.Tolerant && len(name) == 0:
	case sample == nil:
		return fmt.Errorf("line %d of the answer is not in Prometheus's text format or OpenMetrics", number)
	case r.keeps(Name(sample)):
		r.keptBytes += len(line)
		r.page.add(sample)
	}
	return nil
}

// togglesQuote reports whether a line has an odd number of unescaped quotes.
func togglesQuote(line []byte) (odd bool) {
	for i := 0; i < len(line); i++ {
		switch line[i] {
		case '\\':
			i++
		case '"':
			odd = !odd
		}
	}
	return odd
}
