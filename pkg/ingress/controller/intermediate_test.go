package controller_test

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/contract/appcert"
)

func TestOnlyHostsInTheSitesZoneUseTheIntermediate(t *testing.T) {
	const own, foreign = "till.oslo.atoll.internal", "till.bergen.atoll.internal"
	r, root := newRig(t), certtest.NewCA()
	ca := certtest.Issue(root, appcert.CASubject("oslo").CommonName, x509.Certificate{
		Subject: appcert.CASubject("oslo"), PermittedDNSDomains: []string{appcert.Zone("oslo")}, IsCA: true, BasicConstraintsValid: true,
	})
	encode := base64.StdEncoding.EncodeToString
	secret := fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: atoll-app-ca, namespace: kube-system}, data: {tls.crt: %s, tls.key: %s}}`,
		encode(slices.Concat(ca.CertPEM, root.CertPEM)), encode(ca.KeyPEM))
	r.echo("app")
	r.apply(secret, ingress("app", "", "", "app.test Prefix / app", own+" Prefix / app", foreign+" Prefix / app"),
		ingress("copy, namespace: kube-system", "", "tls: [{hosts: [x.test], secretName: atoll-app-ca}]"))
	r.hasEvent("copy", "CertificateMissing", "holds the site CA's key")
	r.answers("https://app.test/", "app /")
	published := func() []byte { return []byte(answer(r.client().Get("http://app.test/.well-known/atoll/ca.crt"))) }
	siteCA := published()
	r.verifies("https://"+own+"/", siteCA)

	reports := func(want bool) {
		r.eventually("the report of the foreign host", func() error {
			if got := fmt.Sprint(r.controller.Problems()); strings.Contains(got, foreign) != want {
				return errors.New(got)
			}
			return nil
		})
	}
	r.usesHubCA.Store(true)
	r.controller.Reissue()
	r.verifies("https://"+own+"/", root.CertPEM)
	r.verifies("https://app.test/", siteCA)
	r.verifies("https://"+foreign+"/", siteCA)
	reports(true)

	must(t, r.api.CoreV1().Secrets("kube-system").Delete(t.Context(), appcert.CASecret, metav1.DeleteOptions{}))
	reports(false)
	r.verifies("https://"+own+"/", root.CertPEM)
	r.verifies("https://"+own+"/", published())

	r.usesHubCA.Store(false)
	r.controller.Reissue()
	r.verifies("https://"+own+"/", siteCA)
}
