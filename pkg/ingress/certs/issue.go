package certs

import (
	"bytes"
	"context"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

// intermediateSecret holds the CA from the hub. That CA cannot replace the site CA: addresses and most hosts are the
// same in every shop, so a certificate for them under the common root would let one shop pass for another.
func intermediateSecret() types.NamespacedName {
	return types.NamespacedName{Namespace: metav1.NamespaceSystem, Name: appcert.CASecret}
}

func within(host route.Host, zone string) bool { return strings.HasSuffix("."+string(host), "."+zone) }

func (s *Store) needsIntermediate(hosts map[route.Host]bool) bool {
	for host := range hosts {
		if within(host, appcert.Domain) {
			return s.cfg.UsesHubCA != nil && s.cfg.UsesHubCA()
		}
	}
	return false
}

func fromIntermediate(secret *corev1.Secret) bool {
	chain := expiry.Parse(secret.Data[corev1.TLSCertKey])
	return len(chain) > 0 && chain[0].Issuer.CommonName == appcert.CASubject("").CommonName
}

// issue stores the hosts' certificates and the roots that verify them. problems are the hosts in other sites' zones.
func (s *Store) issue(ctx context.Context, siteCA *siteca.Authority, stored map[string]*corev1.Secret,
	hosts map[route.Host]bool, addresses []netip.Addr,
) (problems []error, _ error) {
	var intermediate *siteca.Authority
	if secret, err := s.original(intermediateSecret()); err == nil {
		intermediate, _ = siteca.ParseIntermediate(secret.Data, s.cfg.Now()) // package appcerts reports an unusable one
	}
	// While the intermediate is missing, as after a restore, its certificates stay: clients may trust no other root.
	waiting := intermediate == nil && s.needsIntermediate(hosts)
	roots := siteCA.Root
	if old := stored[PublicCA]; waiting && old != nil && bytes.HasPrefix(old.Data[caKey], roots) {
		roots = old.Data[caKey]
	} else if intermediate != nil {
		roots = slices.Concat(roots, intermediate.Root)
	}
	errs := []error{s.put(ctx, stored[PublicCA], PublicCA, "the site CA", map[string][]byte{caKey: roots})}
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		ca, old, origin := siteCA, stored[issuedName(host)], "host "+string(host)
		want := siteca.Subject{Host: string(host), Name: pkix.Name{Organization: []string{"atoll ingress"}}}
		switch {
		case host == route.AnyHost:
			want.Host, want.Addresses, origin = "", addresses, "the site's addresses"
		case !within(host, appcert.Domain):
		case waiting && old != nil && fromIntermediate(old):
			continue
		case intermediate == nil:
		case within(host, appcert.Zone(intermediate.Site)):
			// Apple's verifier wants a subject that is longer than the one which the intermediate permits.
			ca, want.Name = intermediate, pkix.Name{Organization: []string{intermediate.Site}, CommonName: "atoll ingress"}
		default:
			problems = append(problems, remedy.Wrap(fmt.Errorf("the Ingress host %s is another site's name, so its "+
				"certificate is from the site CA", host), "use a host below %s", appcert.Zone(intermediate.Site)))
		}
		if old != nil && ca.Current(old.Data[corev1.TLSCertKey], want, s.cfg.Now()) {
			continue
		}
		data, err := ca.Issue(want, s.cfg.Now())
		if err == nil {
			err = s.put(ctx, old, issuedName(host), origin, data)
		}
		errs = append(errs, err)
	}
	return problems, errors.Join(errs...)
}
