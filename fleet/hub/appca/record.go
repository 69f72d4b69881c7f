package appca

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kind   sites.Kind       = "intermediates"
	format versioned.Format = 1
	// maxIssued keeps one site from inflating the CRL. Renewals alone need five.
	maxIssued = 50
)

// record lists the unexpired intermediates of a site, the newest last. The record outlives a deleted site.
type record struct {
	Site   string   `json:"site"`
	Issued []issued `json:"issued"`
	// Certificate and CRL belong to the newest.
	Certificate []byte `json:"certificate"`
	CRL         []byte `json:"crl"`
}

type issued struct {
	Serial   []byte    `json:"serial"`
	Key      []byte    `json:"key"`      // appcert.KeyID
	Root     []byte    `json:"root"`     // appcert.KeyID
	Identity string    `json:"identity"` // enrol.Site.Key
	At       time.Time `json:"at"`
	NotAfter time.Time `json:"notAfter"`
	Replaced time.Time `json:"replaced,omitzero"` // when the site came with another key
}

func decodeRecord(body []byte) (r record, err error) {
	const name = "the record of a site's intermediates"
	if err := format.Check(name, body); err != nil || body == nil {
		return r, err
	}
	if err := json.Unmarshal(body, &r); err != nil {
		return r, fmt.Errorf("read %s: %w", name, err)
	}
	return r, nil
}

func (r *record) last() issued {
	if len(r.Issued) == 0 {
		return issued{}
	}
	return r.Issued[len(r.Issued)-1]
}

// revokedAt returns the zero time for a valid intermediate. enrolment is zero for a site that the hub no longer has.
func (i issued) revokedAt(enrolment enrol.Site) time.Time {
	if i.Identity == enrolment.Key {
		return cmp.Or(i.Replaced, enrolment.Revoked)
	}
	return cmp.Or(i.Replaced, i.At)
}

// answers reports whether the newest certificate suits a request, and is not due.
func (r *record) answers(q *request, now time.Time) bool {
	last := r.last()
	return last.Identity == q.identity && bytes.Equal(last.Key, q.keyID) && !r.lacks(q.held) &&
		bytes.Equal(last.Root, q.root.cert.SubjectKeyId) &&
		now.After(last.At.Add(-backdate)) && now.Add(renewBefore).Before(last.NotAfter)
}

func (r *record) lacks(cert *x509.Certificate) bool {
	return cert != nil && !slices.ContainsFunc(r.Issued, func(i issued) bool {
		return bytes.Equal(i.Serial, cert.SerialNumber.Bytes())
	})
}

// add certifies the request's key, and revokes the site's other keys. Earlier certificates of the same key stay valid,
// because apps present them until they reload.
func (r *record) add(q *request, now time.Time) error {
	r.Issued = slices.DeleteFunc(r.Issued, func(i issued) bool { return now.After(i.NotAfter) })
	count := 0
	for n, i := range r.Issued {
		if !bytes.Equal(i.Key, q.keyID) {
			r.Issued[n].Replaced = cmp.Or(i.Replaced, now)
		} else if i.Identity != q.identity || !i.Replaced.IsZero() {
			return route.Fail(http.StatusGone, errors.New("the key is revoked"))
		}
		if i.Identity == q.identity {
			count++
		}
	}
	if count >= maxIssued {
		return route.Fail(http.StatusForbidden, remedy.Wrap(fmt.Errorf("the site has had %d intermediates", count),
			"find what deletes the site's CA, and then rekey the site"))
	}
	fresh, err := q.root.certify(q, now)
	if err != nil {
		return err
	}
	for _, cert := range []*x509.Certificate{q.held, fresh} {
		if r.lacks(cert) {
			r.Issued = append(r.Issued, issued{
				Serial: cert.SerialNumber.Bytes(), Key: q.keyID, Root: cert.AuthorityKeyId, Identity: q.identity,
				At: now, NotAfter: cert.NotAfter,
			})
		}
	}
	r.Site, r.Certificate, r.CRL = q.site, fresh.Raw, q.crl
	return nil
}
