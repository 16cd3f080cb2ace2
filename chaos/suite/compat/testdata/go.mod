// The samples take most of the repository. A module of their own keeps them out of the download of the Go SDK.
module github.com/vipkv/vipkv/chaos/suite/compat/testdata

go 1.27.0
