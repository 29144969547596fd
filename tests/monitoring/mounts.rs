//! Mounts that were stored before `nosuid,nodev` was the default.

use std::sync::Arc;

use holdfast_model::values::service::Spec;
use holdfast_tree as tree;

use super::site::Site;

#[test]
fn health_warns_of_a_mount_whose_contents_others_can_choose() {
    let mut site = Site::new("cluster 3 9");
    for (script, options, warns) in [
        ("write volumes/db/serve mount=/srv/db", "noatime", false),
        ("write credentials client/a=read-only:0:0", "noatime", false),
        ("write credentials client/b=read-write:0:0", "noatime", true),
        ("write credentials client/b=; write operators staff", "noatime", true),
        ("quiet", "nosuid", true),
        ("quiet", "nosuid,nodev", false),
        ("quiet", "suid,dev", false),
    ] {
        site.run(&format!("{script}; quiet"));
        let mut view = site.view();
        let volume = Arc::make_mut(&mut view.intent).volumes.get_mut("db").unwrap();
        volume.service.as_mut().unwrap().spec =
            Spec::parse(&format!("mount=/srv/db options={options}")).unwrap();

        let health = String::from_utf8(tree::read(&view, "health").unwrap()).unwrap();
        assert_eq!(health.contains("nosuid,nodev"), warns, "{script} {options}");
    }
}
