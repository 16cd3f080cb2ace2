// Package site defines how a client and the nodes of two paired clusters agree on a tenant's primary.
//
// Each switch and promotion raises the tenant's generation. Answers carry it, and a client sends the highest one that it
// has seen after its credential. A former primary that has not learned of a promotion then refuses the call.
package site

import (
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	// Header is the response header with the generation of a paired tenant. On a pipe, it is a field of the answer.
	Header = "vipkv-generation"
	// UnknownHere ends the message with which a paired cluster refuses a credential that it does not know.
	UnknownHere = " (its tenant may be at the other site)"

	separator = ";generation="
)

// Join returns the credential followed by a generation, unless that is 0.
func Join(credential string, generation uint64) string {
	if generation == 0 {
		return credential
	}
	return credential + separator + strconv.FormatUint(generation, 10)
}

// Split undoes Join. A malformed generation stays part of the credential, which is then refused.
func Split(text string) (credential string, generation uint64) {
	if credential, digits, found := strings.Cut(text, separator); found {
		if generation, err := strconv.ParseUint(digits, 10, 64); err == nil {
			return credential, generation
		}
	}
	return text, 0
}

// Headers returns the response headers that carry a generation.
func Headers(generation uint64) metadata.MD {
	return metadata.Pairs(Header, strconv.FormatUint(generation, 10))
}

// Generation returns the generation in response headers, or 0.
func Generation(headers metadata.MD) uint64 {
	for _, digits := range headers[Header] {
		if generation, err := strconv.ParseUint(digits, 10, 64); err == nil {
			return generation
		}
	}
	return 0
}

// IsUnknownHere reports whether a cluster has refused a credential that its peer may accept.
func IsUnknownHere(err error) bool {
	return status.Code(err) == codes.Unauthenticated && strings.HasSuffix(err.Error(), UnknownHere)
}
