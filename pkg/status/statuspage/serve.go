package statuspage

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"html/template"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/net/netutil"
)

//go:embed page.html
var pageTemplate string

const (
	// reuseFor bounds the work that the LAN can cause, however many requests it sends.
	reuseFor       = 5 * time.Second
	maxConnections = 64
)

// Render returns the page's HTML. The template is parsed each time, so that an unvisited page costs no memory.
func Render(v View) ([]byte, error) {
	t, err := template.New("page").Parse(pageTemplate)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = t.Execute(&out, v)
	return out.Bytes(), err
}

// Serve answers on l until ctx ends. Only clients in lan or with a private address get the page.
func Serve(ctx context.Context, l net.Listener, lan netip.Prefix, gather func(context.Context) Facts) error {
	var (
		mu   sync.Mutex
		page []byte
		made time.Time
	)
	current := func() (_ []byte, err error) {
		mu.Lock()
		defer mu.Unlock()
		if page == nil || time.Since(made) > reuseFor {
			// Not the request's context: the result is shared, and a visitor who leaves would spoil it.
			if page, err = Render(Decide(gather(ctx))); err != nil {
				page = nil
			}
			made = time.Now()
		}
		return page, err
	}
	server := &http.Server{
		Handler: handler(lan, current), ErrorLog: log.New(io.Discard, "", 0), MaxHeaderBytes: 8 << 10,
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 5 * time.Second, WriteTimeout: 30 * time.Second,
	}
	server.SetKeepAlivesEnabled(false)
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	err := server.Serve(netutil.LimitListener(l, maxConnections))
	if !errors.Is(err, net.ErrClosed) && ctx.Err() == nil {
		return err
	}
	<-ctx.Done() // the shared port closes first at shutdown, and its owner reports any other reason
	return nil
}

func handler(lan netip.Prefix, page func() ([]byte, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero address is not local
		if r.URL.Path != "/" || !Local(client.Addr().Unmap(), lan) {
			// What the API server says, so that a client with a wrong URL still learns the cause.
			http.Error(w, "Client sent an HTTP request to an HTTPS server.", http.StatusBadRequest)
			return
		}
		html, err := page()
		if err != nil {
			http.Error(w, "The page could not be made.", http.StatusInternalServerError)
			return
		}
		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Cache-Control", "no-store")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:")
		_, _ = w.Write(html) // the browser asks again
	})
}

// Local reports whether a client counts as being on the shop's network. A server whose API port faces the internet
// must not show the page there.
func Local(client netip.Addr, lan netip.Prefix) bool {
	return client.IsPrivate() || client.IsLoopback() || client.IsLinkLocalUnicast() || lan.Contains(client)
}
