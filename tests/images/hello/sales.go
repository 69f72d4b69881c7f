package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
)

const salesFile = "/data/sales"

// sales makes the example fleet a shop. A till, which has $LEDGER, passes the request on under the name of its $SHOP.
// The ledger appends the sale to its volume and syncs it before it answers, or lists the sales if none is given.
func sales(w http.ResponseWriter, r *http.Request) {
	if ledger, err := url.Parse(os.Getenv("LEDGER")); err == nil && ledger.Host != "" {
		r.Header.Set("Shop", os.Getenv("SHOP"))
		httputil.NewSingleHostReverseProxy(ledger).ServeHTTP(w, r)
		return
	}
	var data []byte
	var err error
	if item := r.FormValue("add"); item != "" {
		err = appendLine(salesFile, fmt.Sprintf("%s %s", r.Header.Get("Shop"), url.QueryEscape(item)))
	} else if data, err = os.ReadFile(salesFile); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(data)
}

func appendLine(path, line string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, line)
	return errors.Join(err, f.Sync(), f.Close())
}
