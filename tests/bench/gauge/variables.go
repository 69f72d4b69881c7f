package gauge

import (
	"crypto/rand"
	"fmt"
)

// sitesPerFile is how many sites one file of the repository declares, as a region's would.
const sitesPerFile = 100

// SiteFiles declares sites with variables of their own. It returns the text of each file by its path.
func SiteFiles(sites int, name func(site int) string) map[string]string {
	const site = "---\nsite: %s\nlabels: {region: r%d}\nvariables: {shopName: Shop %d, lanes: %d}\n"
	files := map[string]string{}
	for i := range sites {
		files[fmt.Sprintf("sites/r%d.yaml", i/sitesPerFile)] += fmt.Sprintf(site, name(i), i/sitesPerFile, i, 1+i%12)
	}
	return files
}

// AppVariables returns the lines for an app's app.yaml, and a ConfigMap that uses them. Every app has a variable that
// differs at every site. Every third has a second one, so that a site's apps do not all have the same values.
func AppVariables(app int, name string) (declared, configMap string) {
	const object = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s-site}\ndata: {shop: \"${shopName}\"%s}\n"
	declared, lanes := "variables:\n  shopName: {type: string, required: true}\n", ""
	if app%3 == 0 {
		declared, lanes = declared+"  lanes: {type: int, default: 4}\n", `, lanes: "${lanes} lanes"`
	}
	return declared, fmt.Sprintf(object, name, lanes)
}

// Secret returns a Secret with a new password, in clear text.
func Secret(name string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: %s}\nstringData: {password: %s}\n", name, rand.Text())
}
