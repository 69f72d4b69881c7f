package s3_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/s3"
	"github.com/atollhq/atoll/internal/s3/s3test"
)

var must = checktest.NoError

func open(t *testing.T, cfg s3.Config) *s3.Bucket {
	t.Helper()
	if cfg.Keys == nil {
		cfg.Keys = func() (s3.Keys, error) { return s3.Keys{ID: s3test.ID, Secret: s3test.Secret}, nil }
	}
	b, err := s3.New(cfg)
	must(t, err)
	return b
}

func text(r io.ReadCloser, err error) string {
	if err != nil {
		return err.Error()
	}
	data, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err.Error()
	}
	return string(data)
}

func names(objects []s3.Object, err error) string {
	if err != nil {
		return err.Error()
	}
	var list []string
	for _, o := range objects {
		list = append(list, o.Name)
	}
	return strings.Join(list, ",")
}

type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestOnRealStorage(t *testing.T) {
	endpoint, admin := s3test.Start(t)
	address := strings.TrimPrefix(endpoint, "http://")
	direct := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	defer direct.CloseIdleConnections()
	mode, days, unit := minio.Compliance, uint(1), minio.Days
	must(t, admin.SetObjectLockConfig(t.Context(), "locked", &mode, &days, &unit))

	for name, row := range map[string]struct {
		cfg  s3.Config
		host string
	}{
		"path style":   {s3.Config{URL: endpoint + "/plain/a shop+1/"}, address},
		"virtual host": {s3.Config{URL: "http://" + s3test.Domain + "/plain/b", VirtualHost: true}, "plain." + s3test.Domain},
		"object lock":  {s3.Config{URL: endpoint + "/locked"}, address},
	} {
		t.Run(name, func(t *testing.T) {
			row.cfg.Transport = transport(func(r *http.Request) (*http.Response, error) {
				if r.URL.Host != row.host || (r.Method == http.MethodPut && r.Header.Get("Content-Md5") == "") {
					t.Errorf("%s %s with Content-MD5 %q", r.Method, r.URL, r.Header.Get("Content-Md5"))
				}
				return direct.RoundTrip(r)
			})
			ctx, b := t.Context(), open(t, row.cfg)
			large := strings.Repeat("x", s3.MaxSingleUpload) + "end"
			for name, content := range map[string]string{"a": "0123456789", "dir/empty": "", "dir/large": large} {
				must(t, b.Put(ctx, name, strings.NewReader(content), int64(len(content))))
			}
			for _, pair := range [][2]string{
				{text(b.Get(ctx, "a")), "0123456789"},
				{text(b.GetRange(ctx, "a", 2, 3)), "234"},
				{text(b.GetTail(ctx, "dir/large", 4)), "xend"},
				{names(b.List(ctx, "")), "a,dir/empty,dir/large"},
				{names(b.ListDirectory(ctx, "")), "a,dir/"},
			} {
				if pair[0] != pair[1] {
					t.Errorf("got %q, want %q", pair[0], pair[1])
				}
			}
			must(t, errors.Join(b.Delete(ctx, "a"), b.Delete(ctx, "a")))
			if _, err := b.Get(ctx, "a"); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("a deleted object: %v", err)
			}
		})
	}

	t.Run("an upload resumes", func(t *testing.T) {
		content := make([]byte, 22<<20) // five parts
		_, _ = rand.NewChaCha8([32]byte{}).Read(content)
		upload := func(name, failAt string) (sent string, err error) {
			err = open(t, s3.Config{URL: endpoint + "/plain/c", Transport: transport(func(r *http.Request) (*http.Response, error) {
				part := r.URL.Query().Get("partNumber")
				if part == failAt {
					return nil, errors.New("the uplink is down")
				}
				sent += part
				return direct.RoundTrip(r)
			})}).Put(t.Context(), name, bytes.NewReader(content), int64(len(content)))
			return sent, err
		}
		if sent, err := upload("big", "4"); err == nil || sent != "123" {
			t.Fatalf("parts %s: %v", sent, err)
		}
		b := open(t, s3.Config{URL: endpoint + "/plain/c"})
		if got := names(b.List(t.Context(), "")); got != "" {
			t.Errorf("half an object is listed: %s", got)
		}
		content[6<<20]++ // in part 2, which must not be reused
		if sent, err := upload("big", "none"); err != nil || sent != "245" {
			t.Fatalf("parts %s: %v", sent, err)
		}
		if text(b.Get(t.Context(), "big")) != string(content) {
			t.Error("the object differs from what was uploaded")
		}

		_, _ = upload("abandoned", "2")
		must(t, b.AbortUploads(t.Context(), func(name string, _ time.Time) bool { return name == "abandoned" }))
		if sent, _ := upload("abandoned", "2"); sent != "1" {
			t.Errorf("parts %q were sent after the abort", sent)
		}
	})

	t.Run("refusals", func(t *testing.T) {
		for want, cfg := range map[string]s3.Config{
			"make the bucket": {URL: endpoint + "/absent", Discover: true},
			"check the keys":  {URL: endpoint + "/plain", Keys: func() (s3.Keys, error) { return s3.Keys{ID: s3test.ID, Secret: "wrong"}, nil }},
			"aws_access_key":  {URL: endpoint + "/plain", Keys: func() (s3.Keys, error) { return s3.ReadKeys(t.TempDir() + "/absent") }},
		} {
			if _, err := open(t, cfg).Get(t.Context(), "a"); !strings.Contains(remedy.Of(err), want) || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%v; try %q, want %q", err, remedy.Of(err), want)
			}
		}
	})
}

func TestSessionTokensAreSignedRenewedAndNeverShown(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := r.Header.Get("X-Amz-Security-Token")
		if token != "new-token" || !strings.Contains(r.Header.Get("Authorization"), "x-amz-security-token") {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprintf(w, "<Error><Code>ExpiredToken</Code><Message>%s is old</Message></Error>", token)
		}
	}))
	defer server.Close()
	keys := s3.Keys{ID: "id", Secret: "secret", SessionToken: "old-token"}
	b := open(t, s3.Config{URL: server.URL + "/bucket", Keys: func() (s3.Keys, error) { return keys, nil }})
	err := b.Put(t.Context(), "a", strings.NewReader("x"), 1)
	if !strings.Contains(remedy.Of(err), "aws_session_token") || strings.Contains(fmt.Sprintf("%v %#v", err, keys), "old-token") {
		t.Errorf("%v; try %q", err, remedy.Of(err))
	}
	keys.SessionToken = "new-token"
	must(t, b.Put(t.Context(), "a", strings.NewReader("x"), 1))
}

// The transport answers by itself, so nothing is sent to these hosts.
func TestAmazonEndpointsAreKept(t *testing.T) {
	for _, host := range []string{"s3.eu-west-1.amazonaws.com", "s3.dualstack.eu-west-1.amazonaws.com"} {
		var got string
		b := open(t, s3.Config{URL: "https://" + host + "/bucket", Region: "eu-west-1", Transport: transport(func(r *http.Request) (*http.Response, error) {
			got = r.URL.Host
			return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
		})})
		if must(t, b.Delete(t.Context(), "a")); got != host {
			t.Errorf("a request for %s went to %s", host, got)
		}
	}
}

func TestParseKeys(t *testing.T) {
	const pair = "aws_access_key_id = id\naws_secret_access_key=s=\n"
	plain, temporary := s3.Keys{ID: "id", Secret: "s="}, s3.Keys{ID: "id", Secret: "s=", SessionToken: "t=="}
	for text, want := range map[string]s3.Keys{
		pair: plain,
		"\ufeff" + strings.ReplaceAll(pair, "\n", "\r\n"):                          plain,
		"[default]\naws_session_token = t==\n" + pair:                              temporary,
		pair + "aws_session_token = t==":                                           temporary,
		pair + "[other]\naws_access_key_id = other\naws_session_token = t==\n":     plain,
		"[other]\naws_session_token = t==\n[default]\n" + pair:                     plain,
		strings.ReplaceAll(pair, "\n", "\r"):                                       plain,
		strings.ReplaceAll(pair, "\n", "  # checked\n"):                            plain,
		"export AWS_ACCESS_KEY_ID=\"id\"\nexport AWS_SECRET_ACCESS_KEY='s=' ; new": plain,
		"aws_access_key_id = id\naws_secret_access_key = #a;b\"c":                  {ID: "id", Secret: `#a;b"c`},
		"aws_access_key_id = id\naws_secret_access_key = \"a #b\"":                 {ID: "id", Secret: "a #b"},
		"[a]\naws_access_key_id = other\n[b]\n" + pair:                             {},
		strings.Join(strings.Split(pair, ""), "\x00"):                              {},
		"aws_access_key_id = id\n# aws_secret_access_key = s\n":                    {},
		"[default]\ncredential_process = /bin/false\naws_session_token = t==\n":    {},
	} {
		if got, err := s3.ParseKeys(text); got != want || (err == nil) != (want.ID != "") {
			t.Errorf("%q gives ID %q and token %q", text, got.ID, got.SessionToken)
		}
	}
}

func FuzzParseKeys(f *testing.F) {
	f.Add("[a]\naws_access_key_id = id\naws_secret_access_key = s\naws_session_token = t\n")
	f.Fuzz(func(t *testing.T, text string) {
		keys, err := s3.ParseKeys(text)
		if (err == nil) != (keys.ID != "" && keys.Secret != "") || strings.Contains(keys.ID+keys.Secret+keys.SessionToken, "\n") {
			t.Errorf("%q is misread", text)
		}
	})
}
