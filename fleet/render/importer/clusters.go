package importer

import (
	"cmp"
	"encoding/base64"
	"errors"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/internal/remedy"
)

// clusterLabel holds a site's own name. Targets and overlays select by it.
const clusterLabel = "cluster"

// cluster is a cluster of the old tool, which becomes a site.
type cluster struct {
	name, server        string // as the old tool has them
	labels, annotations map[string]string
}

// validName turns any text into the name of an app or a site.
func validName(text string) string {
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(text), "-"), "-")
	return cmp.Or(strings.TrimRight(name[:min(len(name), 53)], "-"), defaultSite)
}

// readClusters reads only the names, addresses, labels and annotations of clusters, and never their credentials.
func (im *importer) readClusters() error {
	given := objectsIn(im.Clusters)
	for _, object := range given {
		im.addCluster(object)
	}
	if im.Clusters != nil && len(im.clusters) == 0 {
		return remedy.Wrap(errors.New("the file of --clusters lists no cluster"), "write it with `kubectl get secret -n argocd -l "+
			argoSecretType+"=cluster -o yaml`, or `kubectl get clusters.fleet.cattle.io,clustergroups -A -o yaml`")
	}
	for _, o := range im.found.objects {
		if im.Clusters == nil {
			im.addCluster(o.Data)
		}
		given = append(given, o.Data)
	}
	for _, object := range given {
		if kindOf(object) == "cattle ClusterGroup" {
			im.addGroup(object)
		}
	}
	return nil
}

// addGroup gives the clusters of a Rancher Fleet group the labels by which targets select that group.
func (im *importer) addGroup(group Tree) {
	selector, err := selectorOf(get[Tree](group, "spec.selector"))
	for _, c := range im.clusters {
		if err == nil && selector.Matches(labels.Set(c.labels)) {
			maps.Copy(c.labels, texts(get[Tree](group, "metadata.labels")))
			c.labels["group/"+nameOf(group)] = "true"
		}
	}
}

// selectorOf reads matchLabels and matchExpressions.
func selectorOf(tree Tree) (labels.Selector, error) {
	var written metav1.LabelSelector
	if err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(tree, &written, true); err != nil {
		return nil, err
	}
	return metav1.LabelSelectorAsSelector(&written)
}

func (im *importer) addCluster(object Tree) {
	c := &cluster{name: nameOf(object), labels: texts(get[Tree](object, "metadata.labels"))}
	switch {
	case labelOf(object, argoSecretType) == "cluster":
		field := func(key string) string {
			decoded, _ := base64.StdEncoding.DecodeString(get[string](object, "data."+key)) // ciphertext gives nothing
			return cmp.Or(get[string](object, "stringData."+key), string(decoded))
		}
		c.name, c.server = cmp.Or(field("name"), c.name), withoutLogin(field("server"))
		c.annotations = texts(get[Tree](object, "metadata.annotations"))
		delete(c.annotations, "kubectl.kubernetes.io/last-applied-configuration") // it repeats the credentials
	case kindOf(object) != "cattle Cluster":
		return
	}
	im.clusters[validName(c.name)] = c
}

func texts(tree Tree) map[string]string {
	all := map[string]string{}
	for key, value := range tree {
		all[key] = textOf(value)
	}
	return all
}

const inCluster = "https://kubernetes.default.svc"

// siteAt returns the site for the destination of an Application. home is where Argo CD runs.
func (im *importer) siteAt(name, server, home string) string {
	for _, site := range slices.Sorted(maps.Keys(im.clusters)) {
		if c := im.clusters[site]; c.server != inCluster && ((name != "" && c.name == name) || (server != "" && c.server == server)) {
			return site
		}
	}
	if name == "in-cluster" || strings.HasPrefix(server, inCluster) || name+server == "" || im.isHome(name) {
		return im.homeSite(home)
	}
	_, host, _ := strings.Cut(withoutLogin(server), "://")
	return validName(cmp.Or(name, host))
}

func (im *importer) isHome(name string) bool {
	c := im.clusters[validName(name)]
	return c != nil && c.server == inCluster
}

// homeSite prefers the name that a cluster Secret gives Argo CD's own cluster.
func (im *importer) homeSite(fallback string) string {
	for _, site := range slices.Sorted(maps.Keys(im.clusters)) {
		if im.clusters[site].server == inCluster && fallback == defaultSite {
			return site
		}
	}
	return fallback
}

// siteLabels leaves out the labels that only steer the old tool.
func (im *importer) siteLabels(site string) map[string]string {
	labels := map[string]string{}
	if c := im.clusters[site]; c != nil {
		maps.Copy(labels, c.labels)
	}
	maps.DeleteFunc(labels, func(key, _ string) bool {
		return key == argoSecretType || strings.HasPrefix(key, "objectset.rio.cattle.io/")
	})
	labels[im.nameLabel()] = site
	return labels
}

// nameLabel is clusterLabel, unless the clusters use that label for something else.
func (im *importer) nameLabel() string {
	for site, c := range im.clusters {
		if value, has := c.labels[clusterLabel]; has && value != site {
			return "cluster-name"
		}
	}
	return clusterLabel
}
