#!/bin/sh
# Writes zz_generated.openapi.go: the description of Site for clients, from the types in fleet/api.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
GOFLAGS=-tags=providerless,osusergo,netgo go run k8s.io/kube-openapi/cmd/openapi-gen@v0.0.0-20260317180543-43fb72c5454a \
	--output-dir "$work" --output-pkg siteapi --output-file openapi.go --go-header-file /dev/null --report-filename "$work/report" ../../../api
# The generator names types of other packages by their path, the API server by what they call themselves.
sed -E -e 's|^package .*|package siteapi|' -e '/^\/\/ \+build/d' \
	-e 's|"k8s.io/apimachinery/pkg/apis/meta/v1\.([A-Za-z]+)"|metav1.\1{}.OpenAPIModelName()|g' \
	-e 's|^(\t)common "k8s.io|\1metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"\n&|' \
	-e 's|^func GetOpenAPIDefinitions|// GetOpenAPIDefinitions describes the types.\n&|' "$work/openapi.go" >zz_generated.openapi.go
gofmt -w zz_generated.openapi.go
