package internalpb

import vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"

// SetRows lets package codec decode the rows without importing this package.
func (m *BackupRows) SetRows(rows []*vipkvpb.Change) { m.Rows = rows }
