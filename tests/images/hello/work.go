package main

import (
	"fmt"
	"net/http"
	"time"
)

// workers gives the server a capacity that does not depend on the CPU, which all sites of a lab share.
func workers(n int) http.HandlerFunc {
	busy := make(chan struct{}, n)
	return func(w http.ResponseWriter, r *http.Request) {
		busy <- struct{}{}
		defer func() { <-busy }()
		select {
		case <-time.After(duration(r.FormValue("for"), 0)):
			_, _ = fmt.Fprintln(w, greeting())
		case <-r.Context().Done():
		}
	}
}
