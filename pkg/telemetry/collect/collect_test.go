package collect_test

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/exposition/expositiontest"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

// scrape returns the series of a pod with an answer, one a line, and then the node's problems.
func scrape(t *testing.T, answer string, annotations map[string]string) string {
	return scrapeAt(t, expositiontest.Page{Body: answer}.Serve(t), annotations)
}

func scrapeAt(t *testing.T, address netip.AddrPort, annotations map[string]string) (text string) {
	pod := collect.Pod{Namespace: "shop", Name: "pos", Running: true, Address: address.Addr()}
	pod.Annotations = map[string]string{collect.AnnotationPort: fmt.Sprint(address.Port())}
	maps.Copy(pod.Annotations, annotations)
	c := collect.New(collect.Config{
		Dir: t.TempDir(), LogDir: t.TempDir(), Now: time.Now, Host: func() []collect.Metric { return nil },
		Settings: func() (telemetry.Settings, bool) { return telemetry.Settings{SpoolBytes: 1 << 30}, true },
		Pods: func() ([]collect.Pod, bool) {
			return []collect.Pod{pod, {Name: "silent", Running: true, Address: address.Addr()}}, true
		},
	})
	c.Scrape(t.Context())
	c.ReadLogs()
	batch, err := c.Next(t.Context(), telemetry.PodMetrics)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := telemetry.Decompress(batch.Data)
	all, decodeErr := telemetry.DecodeSeries(plain)
	if err := errors.Join(err, decodeErr); err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		text += fmt.Sprintln(s.Labels, s.Samples[0].Value)
	}
	return text + fmt.Sprint(c.Problems())
}

func TestScrapeOfAPod(t *testing.T) {
	const up, down = "[{__name__ up} {namespace shop} {pod pos}] 1\n[]", "[{__name__ up} {namespace shop} {pod pos}] 0\n"
	var many strings.Builder
	for i := range 2001 {
		fmt.Fprintf(&many, "big{i=\"%d\"} 1\n", i)
	}
	const failed = down + "[telemetry: 1 of 1 scrapes fail: scrape pod shop/pos: "
	for name, row := range map[string]struct{ answer, annotation, value, want string }{
		"the pod's own labels yield": {
			answer: "sales{pod=\"x\",empty=\"\"} 2.5 1000\n", want: "[{__name__ sales} {exported_pod x} {namespace shop} {pod pos}] 2.5\n" + up,
		},
		"a histogram": {
			answer: "# TYPE t histogram\nt_bucket{le=\"+Inf\"} 2\nt_sum 3\nt_count 2\n",
			want:   "[{__name__ t_bucket} {le +Inf} {namespace shop} {pod pos}] 2\n[{__name__ t_sum} {namespace shop} {pod pos}] 3\n",
		},
		"a series twice":      {answer: "a 1\na 2\nup 7\n", want: "[{__name__ a} {namespace shop} {pod pos}] 1\n" + up},
		"too many series":     {answer: many.String(), want: failed + "the pod has more than 2000 series"},
		"keep":                {many.String() + "a 1\n", collect.AnnotationKeep, "a|b", "[{__name__ a} {namespace shop} {pod pos}] 1\n" + up},
		"keep a family":       {"# TYPE t summary\nt_sum 3\na 1\n", collect.AnnotationKeep, "t", "[{__name__ t_sum} {namespace shop} {pod pos}] 3\n" + up},
		"too long":            {answer: strings.Repeat("#"+strings.Repeat("x", 1<<10)+"\n", 16<<10), want: failed + "the answer is larger"},
		"a web page":          {answer: "<html>\n", want: failed + "line 1 of the answer is not"},
		"a path without /":    {"", collect.AnnotationPath, "metrics", failed + "telemetry.atoll.dev/path does not begin"},
		"a port's name":       {"", collect.AnnotationPort, "http", failed + "telemetry.atoll.dev/port is not a port number"},
		"a bad expression":    {"", collect.AnnotationKeep, "(", failed + "telemetry.atoll.dev/keep is not a regular"},
		"a mistyped name":     {"", "telemetry.atoll.dev/log", "true", up[:len(up)-1] + "telemetry: pod shop/pos has the unknown annotation"},
		"logs: yes, not true": {"", collect.AnnotationLogs, "yes", up[:len(up)-1] + "telemetry: pod shop/pos has telemetry.atoll.dev/logs"},
	} {
		if got := scrape(t, row.answer, map[string]string{row.annotation: row.value}); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got\n%.600s\nwant\n%s", name, got, row.want)
		}
	}
}

func TestTelemetryReadsWhatPrometheusReads(t *testing.T) {
	for _, page := range expositiontest.Pages() {
		got, sum := scrapeAt(t, page.Serve(t), map[string]string{collect.AnnotationKeep: "sales_total"}), 0
		for _, found := range regexp.MustCompile(`(?s)__name__ sales_total}.*?}\] (\d+)`).FindAllStringSubmatch(got, -1) {
			sum += checktest.Must(strconv.Atoi(found[1]))
		}
		if strings.Contains(got, "scrapes fail") != page.Unreadable || (!page.Unreadable && sum != expositiontest.Sales) {
			t.Errorf("%s: %s", page.Name, got)
		}
	}
}

func FuzzScrape(f *testing.F) {
	f.Add("# TYPE s summary\ns{quantile=\"0.5\"} 1\ns_sum 1\ns_count 1\n")
	f.Fuzz(func(t *testing.T, answer string) {
		if got := scrape(t, answer, nil); !strings.Contains(got, "[{__name__ up} {namespace shop} {pod pos}]") {
			t.Error(got)
		}
	})
}

func TestOffTouchesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "telemetry")
	synctest.Test(t, func(t *testing.T) {
		// Pods, Host and Now are nil, so a call would panic.
		c := collect.New(collect.Config{Dir: dir, Settings: func() (telemetry.Settings, bool) { return telemetry.Settings{}, false }})
		go func() { _ = c.Run(t.Context(), func() {}) }()
		time.Sleep(time.Hour)
	})
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the spool's directory: %v", err)
	}
}
