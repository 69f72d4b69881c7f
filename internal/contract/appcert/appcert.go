// Package appcert defines the names in apps' certificates, and the request by which a site gets its intermediate CA.
//
// The hub's root certifies one intermediate for each site, and limits it to the DNS names below Zone and to subjects
// that begin with O=SITE. The site issues its Services' certificates itself. docs/fleet/certificates.md is the manual.
package appcert

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// Domain is fixed so that the root can be constrained too: a till that trusts the root risks no other name.
	Domain = "atoll.internal"
	// Annotation, on a Service, names the Secret that gets the Service's certificate.
	Annotation = "atoll.dev/tls-secret"
	// Label marks a Secret that the site may overwrite and delete. The value is the Service's name.
	Label = "atoll.dev/tls-service"
	// Condition, on an annotated Service, is false while the certificate is not issued or would not be renewed.
	Condition = "atoll.dev/Certificate"
	// CASecret, in kube-system, holds the site's intermediate, its key and the root.
	CASecret = "atoll-app-ca"
	// Path takes a Request on the site's channel. Status 410 means that the key is revoked.
	Path = "/v1/app-ca/intermediate"
	// MaxBytes limits a Request and a Response.
	MaxBytes = 16 << 10
)

// Request asks for a certificate for a site's CA key, or confirms the one that the site has. All bytes are DER.
type Request struct {
	PublicKey []byte `json:"publicKey"`
	// CRL is an empty list that the key has signed. It proves possession of the key, and the hub publishes it because
	// OpenSSL checks revocation only with a list from every CA in a chain.
	CRL []byte `json:"crl"`
	// Certificate lets a hub that was restored from an older backup record the certificate again, and so revoke it.
	Certificate []byte `json:"certificate,omitempty"`
	// Roots has the KeyID of each root that the site accepts. A site without an intermediate accepts any.
	Roots [][]byte `json:"roots,omitempty"`
}

// Sign sets PublicKey and CRL.
func (q *Request) Sign(site string, key crypto.Signer) (err error) {
	q.PublicKey, err = x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	issuer := &x509.Certificate{Subject: CASubject(site), SubjectKeyId: KeyID(q.PublicKey), KeyUsage: x509.KeyUsageCRLSign}
	list := &x509.RevocationList{Number: big.NewInt(1)}
	list.ThisUpdate, list.NextUpdate = Validity()
	q.CRL, err = x509.CreateRevocationList(rand.Reader, list, issuer, key)
	return err
}

// Response is the hub's answer to a Request.
type Response struct {
	Certificate []byte `json:"certificate"`
	Root        []byte `json:"root"`
}

// Zone returns the DNS zone of a site's certificates.
func Zone(site string) string { return site + "." + Domain }

// CASubject returns the subject of a site's intermediate.
func CASubject(site string) pkix.Name {
	return pkix.Name{Organization: []string{site}, CommonName: "atoll site CA"}
}

// KeyID returns the subject key identifier of a PKIX public key (RFC 7093, method 4, shortened to 160 bits).
func KeyID(publicKey []byte) []byte {
	sum := sha256.Sum256(publicKey)
	return sum[:20]
}

// Validity is that of the root and of a site's empty CRL. Fixed dates depend on nobody's clock.
func Validity() (from, until time.Time) {
	return time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2070, 1, 1, 0, 0, 0, 0, time.UTC)
}

// CheckSite refuses a site whose zone would lie inside another site's.
func CheckSite(site string) error {
	if _, outer, dotted := strings.Cut(site, "."); dotted {
		return remedy.Wrap(fmt.Errorf("the site name %s has a dot, so a site named %s could pass for it", site, outer),
			"give this site's apps certificates of your own, or enrol the site under a name without dots")
	}
	return nil
}

// CheckSecretName validates the value of Annotation.
func CheckSecretName(name string) error {
	if len(validation.IsDNS1123Subdomain(name)) > 0 {
		return remedy.Wrap(fmt.Errorf("%.64q is not a valid name for a Secret", name), "write a name such as till-tls")
	}
	if strings.HasPrefix(name, "atoll-") || strings.HasPrefix(name, "atoll.") {
		return remedy.Wrap(fmt.Errorf("the Secret name %s is reserved", name), "use a name that does not begin with atoll")
	}
	return nil
}
