// Package images puts the images of a site's releases on every node that could run them. DESIGN.md explains how.
//
// The code is in the packages store, peer, holder and stager. The tests here run them together on real containerds.
package images
