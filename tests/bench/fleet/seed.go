package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// seeder enrols sites as a further replica would, with the hub's CA and database, but without a TLS handshake and with
// tokens that stay in memory. Those are most of an enrolment, and a release uses neither.
type seeder struct {
	service *enrol.Service
	records *enrol.MemoryStore
	rows    *sites.Store
}

// seed enrols all sites, and leaves each simulator's identities in dir.
func seed(ctx context.Context, h *hub, count int, dir string) (err error) {
	ca, caErr := enrol.OpenAuthority(filepath.Join(h.dir, "site-ca"))
	keys, keysErr := content.LoadKeys(filepath.Join(h.dir, "signing"))
	if err := errors.Join(caErr, keysErr); err != nil {
		return err
	}
	s := seeder{records: enrol.NewMemoryStore()}
	s.service = enrol.NewService(enrol.Config{Store: s.records, Authority: ca, Keys: keys.Public, Log: slog.New(slog.DiscardHandler)})
	if s.rows, err = sites.Open(ctx, sites.Config{Postgres: databaseURL}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.rows.Close()) }()
	identities := make([]enrol.Identity, count)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(500) // fills the store's transactions
	for i := range identities {
		group.Go(func() (err error) {
			if identities[i], err = s.certify(ctx, siteName(i)); err != nil {
				return err
			}
			return s.store(ctx, siteName(i))
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("seed the sites: %w", err)
	}
	for first := 0; first < count; first += sitesPerSimulator {
		byName := map[string]enrol.Identity{}
		for _, id := range identities[first:min(count, first+sitesPerSimulator)] {
			byName[id.Site] = id
		}
		data, err := json.Marshal(byName)
		if err == nil {
			err = os.WriteFile(identitiesFile(dir, simulatorOf(first)), data, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func identitiesFile(dir, simulator string) string { return filepath.Join(dir, simulator+".json") }

func (s seeder) certify(ctx context.Context, name string) (enrol.Identity, error) {
	id, err := enrol.NewIdentity("https://" + hubAddress)
	if err != nil {
		return id, err
	}
	key, keyErr := id.Signer()
	recipient, recipientErr := id.Recipient()
	_, token, err := s.service.CreateToken(ctx, enrol.TokenSpec{Site: name})
	if err := errors.Join(keyErr, recipientErr, err); err != nil {
		return id, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: recipient}}, key)
	if err != nil {
		return id, err
	}
	body, err := json.Marshal(wire.EnrolRequest{Token: token, Site: name, CSR: csr})
	if err != nil {
		return id, err
	}
	w := httptest.NewRecorder()
	s.service.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, wire.PathEnrol, bytes.NewReader(body)))
	var answer wire.Enrolled
	if w.Code != http.StatusOK || json.Unmarshal(w.Body.Bytes(), &answer) != nil {
		return id, fmt.Errorf("enrol %s: %s", name, w.Body)
	}
	id.Site, id.Certificate, id.Keys = answer.Site, answer.Certificate, answer.Keys
	return id, nil
}

// store writes the two rows that the hub has of a site that has just enrolled.
func (s seeder) store(ctx context.Context, name string) error {
	record, err := s.records.Site(ctx, name)
	if err != nil {
		return err
	}
	body, err := json.Marshal(record)
	if err != nil {
		return err
	}
	now := metav1.Now().Rfc3339Copy()
	_, err = s.rows.Create(ctx, &api.Site{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: uuid.NewUUID(), Generation: 1, CreationTimestamp: now},
		Status:     api.SiteStatus{Phase: api.PhaseAway, EnrolledAt: &now, Since: &now},
	})
	if err != nil {
		return err
	}
	return s.rows.AppendObjects(ctx, sites.KindSite, []sites.LogEntry{{Name: name, Body: body}})
}
