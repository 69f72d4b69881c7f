package controller_test

import "testing"

const ofTeam = ", labels: {fleet.atoll.dev/team: loyalty}"

func TestThePlatformWinsAPath(t *testing.T) {
	for name, annotations := range map[string]string{"by age": "", "by priority": `t/router.priority: "999"`} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.echo("points", "till")
			till := ingress("till", "", "", "a.test Prefix / till", "a.test Prefix /pay till")
			r.apply(ingress("points"+ofTeam, annotations, "", "a.test Prefix / points", "a.test Prefix /points points"), till)
			r.answers("http://a.test/", "till /", "http://a.test/pay", "till /pay", "http://a.test/points", "points /points")
			r.hasEvent("points", "NotServed", "already belongs to Ingress shop/till")
			r.hasAddresses("till", nodeAndVIP)
			r.delete(till)
			r.answers("http://a.test/pay", "points /pay")
		})
	}
}

func TestOnlyThePlatformsIngressTakesATeamsPort(t *testing.T) {
	r := newRig(t)
	r.echo("app")
	r.apply(`{apiVersion: v1, kind: Service, metadata: {name: door`+ofTeam+`}, spec: {type: LoadBalancer, ports: [{port: 443}]}}`,
		ingress("points"+ofTeam, "", "ingressClassName: atoll", "a.test Prefix / app"))
	r.takes("10400,10401")
	r.apply(ingress("till", "", "", "b.test Prefix / app"))
	r.takes("80,443")
	r.hasAddresses("till", nodeAndVIP)
}
