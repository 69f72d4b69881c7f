// Command trouble is the pod that endangers a shop. A hog ends at a Unix time, in case nobody deletes its pod.
//
//	trouble idle                       does nothing
//	trouble webhook                    admits everything on :8443, with the key pair in /tls
//	trouble cpu UNTIL                  spins eight threads
//	trouble log UNTIL                  floods its log
//	trouble emptydir UNTIL             fills /scratch
//	trouble disk UNTIL                 rewrites and syncs 256 MiB in /scratch
//	trouble connections UNTIL ADDRESS  leaks HTTP connections, at most one for each of the pod's ports
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 1 && args[0] == "idle":
		time.Sleep(24 * time.Hour)
		return nil
	case len(args) == 1 && args[0] == "webhook":
		server := &http.Server{Addr: ":8443", Handler: http.HandlerFunc(admit), ReadHeaderTimeout: 10 * time.Second}
		return server.ListenAndServeTLS("/tls/tls.crt", "/tls/tls.key")
	case len(args) < 2:
		return errors.New("usage: trouble idle | webhook | KIND UNTIL [ADDRESS]")
	}
	until, err := strconv.ParseInt(args[1], 10, 64)
	if err != nil {
		return fmt.Errorf("read the Unix time: %w", err)
	}
	threads, work, err := hog(args[0], args[2:])
	if err != nil {
		return err
	}
	for range threads {
		go func() {
			for {
				if err := work(); err != nil {
					log.Print(err)
					time.Sleep(time.Second)
				}
			}
		}()
	}
	time.Sleep(time.Until(time.Unix(until, 0)))
	return nil
}

// hog returns one step of a kind of waste, and how many threads repeat it.
func hog(kind string, args []string) (threads int, work func() error, err error) {
	mebibyte := bytes.Repeat([]byte(strings.Repeat("x", 127)+"\n"), 8192)
	appendTo := func(w io.Writer) func() error {
		return func() error { _, err := w.Write(mebibyte); return err }
	}
	switch {
	case kind == "cpu":
		return 8, func() error { return nil }, nil
	case kind == "log":
		return 1, appendTo(os.Stdout), nil
	case kind == "emptydir":
		file, err := os.Create("/scratch/cache")
		return 1, appendTo(file), err
	case kind == "disk":
		file, err := os.Create("/scratch/cache")
		return 1, func() error {
			for i := range int64(256) {
				if _, err := file.WriteAt(mebibyte, i<<20); err != nil {
					return err
				}
			}
			return file.Sync()
		}, err
	case kind == "connections" && len(args) == 1:
		var held []net.Conn // or the garbage collector would close them
		return 1, func() error {
			conn, err := net.DialTimeout("tcp4", args[0], time.Second)
			if err != nil {
				return fmt.Errorf("after %d connections: %w", len(held), err)
			}
			held = append(held, conn)
			_, err = io.WriteString(conn, "GET /none HTTP/1.1\r\nHost: till\r\n\r\n")
			return err
		}, nil
	}
	return 0, nil, fmt.Errorf("no hog %q takes the arguments %q", kind, args)
}

// review is an AdmissionReview, as far as a webhook that admits everything needs it.
type review struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Request    struct {
		UID string `json:"uid"`
	} `json:"request,omitzero"`
	Response struct {
		UID     string `json:"uid"`
		Allowed bool   `json:"allowed"`
	} `json:"response"`
}

func admit(w http.ResponseWriter, r *http.Request) {
	var asked review
	if err := json.NewDecoder(r.Body).Decode(&asked); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	answer := review{APIVersion: asked.APIVersion, Kind: asked.Kind}
	answer.Response.UID, answer.Response.Allowed = asked.Request.UID, true
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		log.Print(err)
	}
}
