// Command preview serves the dashboard with a made-up fleet, for whoever works on its pages.
//
// Usage: go run ./preview [-sites 10000] [-listen 127.0.0.1:8443], then sign in with the token that it prints; or, for the pictures of the
// documentation, go run ./preview -pictures ../../docs/dashboard
package main

import (
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/dashboard/browser"
)

func main() {
	sites := flag.Int("sites", 10_000, "number of sites")
	listen := flag.String("listen", "127.0.0.1:8443", "address")
	pictures := flag.String("pictures", "", "take the pictures of the documentation into this folder, and end")
	flag.Parse()
	if err := run(*listen, *sites, *pictures); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(listen string, sites int, pictures string) error {
	hub := dashboardtest.New(sites, nil)
	sessions := dashboard.NewSessions(hub, nil)
	d, err := dashboard.New(dashboard.Config{Fleet: hub.Fleet, Backend: hub, Alerts: hub, Trail: hub, Sessions: sessions, Version: "preview"})
	if err != nil {
		return err
	}
	certificate, err := browser.Certificate()
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/ui/", d)
	mux.Handle("/sites/", hub.Inside(sessions))
	mux.Handle("/v1/", hub.Enrolment())
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, TLSConfig: certificate}
	address := "https://" + l.Addr().String()
	if pictures == "" {
		fmt.Printf("%s/ui/ with the token %s\n", address, dashboardtest.Admin)
		return server.ServeTLS(l, "", "")
	}
	go func() { _ = server.ServeTLS(l, "", "") }() // it ends with the program
	return take(pictures, address)
}
