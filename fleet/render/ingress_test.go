package render_test

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestBuiltInIngressController(t *testing.T) {
	ingress := func(class, annotations string) string {
		if class != "" {
			class = "ingressClassName: " + class + ", "
		}
		return fmt.Sprintf("apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: portal, annotations: {%s}}\n"+
			"spec: {%sdefaultBackend: {service: {name: portal, port: {number: 80}}}}\n", annotations, class)
	}
	const (
		auth     = "nginx.ingress.kubernetes.io/auth-proxy-set-headers: extra"
		mutual   = "nginx.ingress.kubernetes.io/auth-tls-secret: clients"
		login    = "nginx.ingress.kubernetes.io/auth-url: 'https://$host/oauth2/auth'"
		nothing  = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\n"
		nginx    = "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {name: nginx}\nspec: {controller: k8s.io/ingress-nginx}\n"
		balancer = "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {type: LoadBalancer, ports: [{port: 80}]}\n"
		current  = wire.Capability
	)
	for name, row := range map[string]struct {
		ingress, other string
		level          int
		want           string
	}{
		"no class":                   {ingress("", ""), nothing, current, "!warning"},
		"the class of K3s":           {ingress("traefik", "traefik.ingress.kubernetes.io/router.entrypoints: web"), nothing, current, "!warning"},
		"unsupported annotation":     {ingress("atoll", "nginx.ingress.kubernetes.io/limit-rps: '5'"), nothing, current, "limit-rps is not supported and has no effect"},
		"unsupported restriction":    {ingress("nginx", auth), nothing, current, "so the Ingress is not served"},
		"another controller's":       {ingress("nginx", auth), nginx, current, "!warning"},
		"a value from a variable":    {ingress("", "nginx.ingress.kubernetes.io/whitelist-source-range: '${site}'"), nothing, current, "!warning"},
		"authentication":             {ingress("atoll", login), nothing, current, "!warning"},
		"nginx's variable in braces": {ingress("atoll", "nginx.ingress.kubernetes.io/auth-url: 'https://${host}/auth'"), nothing, current, "https://$host/oauth2/auth"},
		"client certificates":        {ingress("atoll", mutual), nothing, current, "!warning"},
		"half an authentication":     {ingress("", "nginx.ingress.kubernetes.io/auth-secret: '${site}'"), nothing, current, "protects nothing without"},
		"capital letters":            {ingress("", "NGINX.ingress.kubernetes.io/whitelist-source-range: 10.0.0.0/8"), nothing, current, "is honoured, but"},
		"port 80 is wanted twice":    {ingress("", ""), balancer, current, "wants port 80 too"},
		"old site with a controller": {ingress("nginx", ""), nginx, 0, "!warning"},
	} {
		files := repoOf("a/app.yaml", "", "a/m.yaml", row.ingress, "b/app.yaml", "", "b/m.yaml", row.other)
		expectText(t, name, outcomeOf(files, []render.Site{{Name: "s", Capability: &row.level}}, render.Index{}), row.want, "!refused")
	}
}
