package controller_test

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clienttesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/internal/certtest"
)

// selfSigned returns a Secret with a new key pair for hosts, or with a CA if there are none, and the certificate.
func selfSigned(metadata string, hosts ...string) (secret string, cert []byte) {
	pair := certtest.Issue(nil, "test", x509.Certificate{DNSNames: hosts, IsCA: len(hosts) == 0, BasicConstraintsValid: true})
	encode := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {%s}, data: {password: c2VjcmV0, tls.crt: %s, tls.key: %s}}`,
		metadata, encode(pair.CertPEM), encode(pair.KeyPEM)), pair.CertPEM
}

// verifies waits until a URL is served with a certificate that leads to root.
func (r *rig) verifies(url string, root []byte) {
	r.t.Helper()
	r.eventually(url, func() error {
		if got := answer(r.client(root).Get(url)); got != "app /" {
			return errors.New(got)
		}
		return nil
	})
}

// readable returns all that agents may read.
func (r *rig) readable() (all string) {
	list, err := r.api.CoreV1().Secrets("atoll-ingress").List(r.t.Context(), metav1.ListOptions{})
	must(r.t, err)
	for _, secret := range list.Items {
		all += fmt.Sprintf("%s %s\n", secret.Annotations, secret.Data)
	}
	return all
}

func TestCertificatesFromSecrets(t *testing.T) {
	r := newRig(t)
	r.echo("app")
	wild, wildCert := selfSigned("name: wild", "*.shop.test")
	till, tillCert := selfSigned("name: till", "till.test")
	rival, _ := selfSigned("name: rival", "till.test")
	r.apply(wild, till, rival,
		ingress("wild", "", `tls: [{hosts: ["*.shop.test"], secretName: wild}]`, "a.shop.test Prefix / app"),
		ingress("beside", "", "", "b.shop.test Prefix / app"),
		ingress("till", "", "tls: [{secretName: till}]", "till.test Prefix / app"),
		ingress("rival", "", "tls: [{hosts: [till.test], secretName: rival}]", "till.test Prefix /rival app"))
	r.verifies("https://b.shop.test/", wildCert)
	r.verifies("https://till.test/", tillCert)
	r.hasEvent("rival", "CertificateUnused", "Secret shop/till")
	if strings.Contains(r.readable(), "password") {
		t.Error("agents can read more of a Secret than its key pair")
	}

	till, tillCert = selfSigned("name: till", "till.test")
	r.apply(till)
	r.verifies("https://till.test/", tillCert)

	r.apply(`{apiVersion: v1, kind: Secret, metadata: {name: till}, data: {tls.crt: eA==}}`)
	r.eventually("the problem", func() error {
		if got := fmt.Sprint(r.controller.Problems()); !strings.Contains(got, "its previous certificate stays in use") {
			return errors.New(got)
		}
		return nil
	})
	r.verifies("https://till.test/", tillCert)

	r.delete(wild)
	r.answers("https://a.shop.test/", "app /") // with the site CA
	r.hasEvent("wild", "CertificateMissing", "shop/wild does not exist")
	r.eventually("the copy's removal", func() error {
		if strings.Contains(r.readable(), "shop/wild") {
			return errors.New("it is still there")
		}
		return nil
	})
}

func TestSiteCA(t *testing.T) {
	r := newRig(t)
	r.echo("app")
	r.apply(ingress("app", "", "", "app.test Prefix / app", "- Prefix / app"),
		strings.Replace(ingress("thief", "", "tls: [{hosts: [x.test], secretName: atoll-ingress-ca}]"), "name: thief", "name: thief, namespace: kube-system", 1))
	r.answers("https://app.test/", "app /")
	root := []byte(answer(r.client().Get("http://any.test/.well-known/atoll/ca.crt")))
	for _, url := range []string{"https://app.test/", "https://192.0.2.9/", "https://192.0.2.1/"} {
		r.verifies(url, root)
	}
	r.hasEvent("thief", "CertificateMissing", "holds the site CA's key")
	ca, err := r.api.CoreV1().Secrets("kube-system").Get(t.Context(), "atoll-ingress-ca", metav1.GetOptions{})
	must(t, err)
	if strings.Contains(r.readable(), string(ca.Data["tls.key"])) {
		t.Error("agents can read the CA's key")
	}
	for _, action := range r.api.Actions() {
		if list, ok := action.(clienttesting.ListAction); ok && action.GetResource().Resource == "secrets" &&
			action.GetNamespace() != "atoll-ingress" && list.GetListRestrictions().Fields.Empty() {
			t.Errorf("all Secrets of namespace %q were listed", action.GetNamespace())
		}
	}

	own, root := selfSigned("name: atoll-ingress-ca, namespace: kube-system")
	r.apply(own)
	r.verifies("https://app.test/", root)

	// Without a leader, stored certificates still serve new routes.
	r.leads.Store(false)
	r.apply(ingress("more", "n/rewrite-target: /", "", "app.test Prefix /more app"))
	r.verifies("https://app.test/more", root)
}
