// Package compat_test holds today's code to the data that each release stored.
package compat_test

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

const root = "../.."

var must = checktest.NoError

// labels go into keys, signatures, handshakes and the markers of formats. They read like prose, and editing one breaks
// no round trip. Most also have a vector; this list covers those whose result no test can reach, too.
var labels = []string{
	// 0.1
	"atoll site 1: ", "site token ", "atoll site key 1: ", "atoll snapshot signer 1\n", "atoll nonces 1\n",
	"atoll hub key 1\n", "atoll desired 1\n", "atoll hub token id 1\n", "atoll hub token secret 1\n",
	"atoll hub token 1\n", "atoll hub identity 1", "atoll code 1\n",
	"agents join", "servers know each other", "renewal of the site token", "renewal of the token for agents since ",
	"EXPORTER-atoll-form-1", "atoll snapshot 1\n", "atoll/1", "atoll-form/1", "atoll-peer/1",
	// 0.2
	"atoll adopted cluster 1", "atoll partial desired 1\n", "atoll orders 1\n", "atoll replica streams 1",
	"atoll backup key 1\n", "atoll backup repository 1\n", "atoll backup stream 1\n", "atoll backup object 1\n",
	"atoll backup annotation 1\n", "atoll volume replication 1: ", "atoll.stream.1", "atoll-hold1:", "AIC1", "AVC1",
	// 0.3
	"atoll disk share v1 answer", "atoll disk share v1 envelope ", "atoll disk share v1 identity", "atoll disk share v1 request ",
	"atoll disk v1 ", "atoll move 1\n", "atoll move answer 1\n", "atoll recording v1 ", "atoll rekey answer 1\n",
	"atoll rekey check-in 1\n", "atoll run order 1\n", "atoll spare 1\n", "atoll-inventory 1\n", "atollregion1",
	// 0.4
	"atoll disk unlock v1 code", "atoll disk unlock v1 grant", "atoll team secrets v1 ",
	// 0.5
	"atoll app CA 1",
	// 0.7
	"atoll site variable 1", "ENC[atoll,1,",
	// Names of keys and files, which the code that reads a fixture takes from its caller
	"/atoll/fleet", "/atoll/backups/", "/atoll/rekey", "/atoll/vip", "/atoll/snapshot-key", "/atoll/snapshots/", "identity.json",
	"devices.json", "staged-images.json", "pod-addresses.json", "site-settings.json", "kubernetes.json", "host-update.json",
}

func TestDerivationLabels(t *testing.T) {
	texts := map[string]bool{}
	tree := os.DirFS(root)
	for _, dir := range []string{"pkg", "fleet", "internal"} {
		must(t, fs.WalkDir(tree, dir, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(tree, name)
			addTexts(texts, source)
			return err
		}))
	}
	for _, label := range labels {
		if !texts[label] {
			t.Errorf("the label %q is gone: what is derived from it has changed", label)
		}
	}
}

func addTexts(texts map[string]bool, source []byte) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	for {
		_, kind, literal := s.Scan()
		if kind == token.EOF {
			return
		}
		if text, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
			texts[text] = true
		}
	}
}
