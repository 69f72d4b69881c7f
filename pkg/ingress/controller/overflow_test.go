package controller_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestOverflowAnnotations(t *testing.T) {
	r := newRig(t)
	r.echo("web", "api", "cloud-clusterset")
	const overflow = "atoll.dev/overflow-service: cloud, atoll.dev/overflow-above: '20'"
	r.apply(ingress("web", overflow, "", "web.test Prefix / web", "web.test Prefix /.well-known/acme-challenge/x api"),
		ingress("mixed", overflow, "", "mixed.test Prefix / web", "mixed.test Prefix /api api"),
		ingress("sticky", overflow+", n/affinity: cookie", "", "sticky.test Prefix / web"))
	r.hasEvent("mixed", "AnnotationIgnored", "several Services")
	r.hasEvent("sticky", "AnnotationIgnored", "would take clients away")

	// The Service of that name is not an import's.
	r.hasEvent("web", "OverflowUnavailable", "the ServiceImport cloud is missing")
	r.answers("http://web.test/", "web /")
	r.hasAddresses("web", nodeAndVIP)
	if notes := fmt.Sprint(r.controller.Notes()); !strings.HasPrefix(notes, "[the Ingress shop/web cannot overflow") {
		t.Errorf("the notes are %s", notes)
	}

	r.apply(`{apiVersion: v1, kind: Service, metadata: {name: cloud-clusterset, labels: {atoll.dev/service-import: cloud}}, spec: {ports: [{name: web, port: 80}]}}`)
	r.eventually("the import", func() error {
		var got []string
		for rule := range r.proxy.current().Rules() {
			if o := rule.Overflow; o != nil {
				got = append(got, fmt.Sprintf("%s %s %d %d", o.Ingress, rule.Match.Path.Value, o.Above, len(o.Backend.Endpoints)))
			}
		}
		if text := fmt.Sprint(got, r.controller.Notes()); text != "[shop/web / 20 1 shop/web / 20 1] []" { // on both ports
			return fmt.Errorf("got %s", text)
		}
		return nil
	})
}
