//! The age, size and health of each backup.

use meros_master_term::objects::Objects;
use meros_proto::time::Timestamp;

use super::repository::folder_of;

pub fn put_metrics(objects: &Objects, now: Timestamp, put: &mut impl FnMut(&str, f64)) {
    for backup in objects.read(|it| Vec::from_iter(it.table.backups().cloned())) {
        let status = backup.backup_status();
        let since = Timestamp::parse(status.last_success.as_ref().unwrap_or(&backup.created));
        let troubles = objects.read(|it| it.table.troubles_of_backup(&backup, now));
        for (name, value) in [
            ("age_secs", (now.as_secs_f64() - since.unwrap_or(now).as_secs_f64()).max(0.0)),
            ("size_bytes", status.bytes() as f64),
            ("failed", status.error.is_some().into()),
            ("overdue", status.is_overdue(now).into()),
            ("needs_attention", (!troubles.is_empty()).into()),
        ] {
            put(&format!("backups/{}/{name}", folder_of(&backup.key)), value);
        }
    }
}
