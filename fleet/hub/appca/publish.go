package appca

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

const (
	// crlLife is how long a server can go without the hub: OpenSSL refuses every client once a list has expired.
	crlLife = 30 * day
	// cacheFor limits what anonymous requests cost, since making the lists reads two rows of each site.
	cacheFor = 10 * time.Second
	pemType  = "application/x-pem-file"
)

// lists are CRLs in PEM.
type lists struct {
	made         time.Time
	roots, sites []byte
}

// Routes returns the downloads. The sites' lists name the sites, so they need a user.
func (s *Service) Routes(gate *auth.Gate) []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/app-ca/ca.crt", Summary: "Download the root of apps' certificates",
		Caller: route.Anyone(), Handler: route.Raw(s.serveRoots),
	}, {
		Pattern: "GET /v1/app-ca/ca.crl", Summary: "Download the CRL of sites' intermediates",
		Caller: route.Anyone(), Handler: route.Raw(s.serveLists(false)),
	}, {
		Pattern: "GET /v1/app-ca/all.crl", Summary: "Download that CRL, and one from each valid intermediate",
		Caller: route.RBAC("list", "sites").AndInHandler("a role at all sites"), Scope: route.Refused,
		Handler: route.Stream(func(w http.ResponseWriter, r *http.Request, who user.Info) {
			if scope := gate.Scope(who); scope.Bounded() && !scope.Everywhere(access.View) {
				httpjson.WriteProblem(w, http.StatusForbidden, fmt.Errorf("%w: the file names all sites", auth.ErrForbidden))
				return
			}
			s.serveLists(true)(w, r)
		}),
	}}
}

func (s *Service) serveRoots(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", pemType)
	for _, r := range s.roots {
		_ = pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: r.cert.Raw}) // the client sees a failed download
	}
}

func (s *Service) serveLists(withSites bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		l, err := s.cachedLists(r.Context())
		if err != nil {
			if !withSites { // a database's error is not for anonymous callers
				err = errors.New("the hub cannot make the CRL now; /v1/app-ca/all.crl gives the cause")
			}
			httpjson.WriteProblem(w, http.StatusServiceUnavailable, err)
			return
		}
		w.Header().Set("Content-Type", pemType)
		_, _ = w.Write(l.roots) // as above
		if withSites {
			_, _ = w.Write(l.sites)
		}
	}
}

func (s *Service) cachedLists(ctx context.Context) (_ lists, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.cfg.Now(); now.Sub(s.latest.made) >= cacheFor {
		// A client that hangs up must not keep the cache empty.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		s.latest, err = s.makeLists(ctx, now)
	}
	return s.latest, err
}

func (s *Service) makeLists(ctx context.Context, now time.Time) (lists, error) {
	records, enrolments, err := s.readAll(ctx)
	if err != nil {
		return lists{}, fmt.Errorf("read the sites' intermediates: %w", err)
	}
	l, revoked := lists{made: now}, map[*root][]x509.RevocationListEntry{}
	for _, r := range records {
		for n, i := range r.Issued {
			switch at, issuer := i.revokedAt(enrolments[r.Site]), s.rootAmong(i.Root); {
			case now.After(i.NotAfter):
			case !at.IsZero():
				entry := x509.RevocationListEntry{SerialNumber: new(big.Int).SetBytes(i.Serial), RevocationTime: at}
				revoked[issuer] = append(revoked[issuer], entry)
			case n == len(r.Issued)-1:
				l.sites = appendCRL(l.sites, r.CRL)
			}
		}
	}
	for _, r := range s.roots {
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
			Number:     big.NewInt(now.UnixNano()), // grows across replicas and restores
			ThisUpdate: now.Add(-time.Hour), NextUpdate: now.Add(crlLife), RevokedCertificateEntries: revoked[r],
		}, r.cert, r.key)
		if err != nil {
			return lists{}, fmt.Errorf("sign the CRL: %w", err)
		}
		l.roots = appendCRL(l.roots, der)
	}
	return l, nil
}

// readAll reads the enrolments last: an older enrolment would make a new intermediate look revoked.
func (s *Service) readAll(ctx context.Context) (records []record, enrolments map[string]enrol.Site, err error) {
	bodies, err := s.cfg.Sites.Objects(ctx, kind)
	if err != nil || len(bodies) == 0 {
		return nil, nil, err
	}
	for _, body := range bodies {
		r, err := decodeRecord(body)
		if err != nil {
			return nil, nil, err
		}
		records = append(records, r)
	}
	bodies, err = s.cfg.Sites.Objects(ctx, sites.KindSite)
	enrolments = map[string]enrol.Site{}
	for _, body := range bodies {
		var site enrol.Site
		if err := json.Unmarshal(body, &site); err != nil {
			return nil, nil, err
		}
		enrolments[site.Name] = site
	}
	return records, enrolments, err
}

func appendCRL(text, der []byte) []byte {
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})...)
}
