//! Each role with each kind of request.

use holdfast_core::{leader::admit::admit, world::view::View};
use holdfast_model::{
    intent::{Group, Removed},
    refusal::Errno,
    service::Service,
    values::{
        names::{GroupName, SnapshotName, UnixGroup, VolumeName},
        properties::Owner,
        service::Spec,
    },
    wish::{Request, ServeWish, SnapWish, Whose, Wish},
};
use holdfast_sim::{Command, Session};
use holdfast_tree::{self as tree, Role};

use crate::support::sample_cluster as world;

/// Who is allowed. Users are named by their Unix groups: `ops` has the cluster, `dev` and `hr` a group each.
const ROOT: &str = "root";
const CLUSTER: &str = "root api ops ops+dev ops+dev+hr";
const OWNER: &str = "root api dev ops+dev dev+hr ops+dev+hr";
const CLUSTER_AND_OWNER: &str = "root api ops+dev ops+dev+hr";
const BOTH_OWNERS: &str = "root api dev+hr ops+dev+hr";

fn allowed(view: &View, wish: &Wish) -> String {
    let may = |name: &&str| {
        let role = match *name {
            "root" => Role::Root,
            "api" => Role::Client,
            _ => Role::User(name.split('+').map(|it| UnixGroup::new(it).unwrap()).collect()),
        };
        let verdict = tree::authorise(&view.intent, &role, wish);
        verdict.inspect_err(|it| assert_eq!(it.errno, Errno::NotPermitted, "{it}")).is_ok()
    };
    "root api other ops dev hr ops+dev dev+hr ops+dev+hr".split(' ').filter(may).collect::<Vec<_>>().join(" ")
}

/// All volumes, and one in the trash, belong to `dev`.
fn cluster() -> View {
    let mut view = world::world();
    world::change_intent(&mut view, |intent| {
        intent.cluster.as_mut().unwrap().operators = UnixGroup::new("ops").ok();
        intent.groups.get_mut("default").unwrap().operators = UnixGroup::new("dev").ok();
        let (volume, assignment) =
            (world::volume("old", 8, None), world::assignment("old", 8, 1 << 30, &["box1"]));
        intent
            .trash
            .insert("old@1".to_owned(), Removed { volume, assignment, at_s: 1, kept_s: 0, unseen: false });
    });
    view
}

fn request(view: &View, command: &str) -> Wish {
    let (first, rest) = command.split_once(' ').unwrap();
    let wish = match (first, rest.split_once(' ')) {
        ("mkdir", _) => tree::mkdir(view, rest),
        ("rmdir", _) => tree::rmdir(view, rest),
        ("mv", Some((from, to))) => tree::rename(view, from, to),
        _ => tree::write(view, first, rest.as_bytes(), 0),
    };
    wish.expect(command)
}

/// Without a wildcard, so that a new kind of request needs its row.
fn row(wish: &Wish) -> &'static str {
    use {ServeWish::*, SnapWish::*, Wish::*};
    match wish {
        All(all) => row(&all[0]),
        ChangeVolume(..) | Check(..) | SetRole(..) | SetProperties(Owner::Volume(_), _) => OWNER,
        Serve(_, Auto | Stop | Move(_)) | Snap(SetFrom(..) | RollBackWithoutUndo(..) | Clone(..)) => OWNER,
        Snap(Adopt(..)) => OWNER,
        Snap(Make(whose, _) | Remove(whose, _)) => match whose {
            Whose::Volume(_) | Whose::Volumes(_) => OWNER,
            Whose::Group(_) => CLUSTER_AND_OWNER,
        },
        RemoveVolume(_) | RenameVolume(..) | BringBack(..) | Purge(_) => CLUSTER_AND_OWNER,
        ChangeGroup(..) | RenameGroup(..) | RemoveGroup(_) => CLUSTER_AND_OWNER,
        SetProperties(Owner::Group(_), _) => CLUSTER_AND_OWNER,
        MakeVolume(_) | MakeGroup(_) | Unchanged(..) | SetPoolWarn(..) | SetPreferredLeader(_) => CLUSTER,
        SetHealAfter(_) | SetTrashKeep(_) | SetDuty(..) | DrainWithOneCopy(_) | SetLabels(..)
        | SettingsUnchanged(_) => CLUSTER,
        SetProperties(Owner::Member(_) | Owner::Cluster, _) => CLUSTER,
        Serve(_, Line(_) | Chap(_)) | SetProperties(Owner::Credentials, _) | SetOperators(..) => ROOT,
        SetDiskPool(..) | LoseDisk(..) | WipeDisk(..) | AdoptGroup(..) | SetPoolClaim(..)
        | SetPoolWipe(..) => ROOT,
        MakePool(_) | RemovePool(_) | RenamePool(..) | Use(..) => ROOT,
        Snap(SetKind(..) | SetOvercommit(..) | SetPause(_) | SetAllFollow(_)) => ROOT,
        RenameBox(..) | RemoveBox(_) | TakeOver(_) | SetFencing(_) | ContinueWithout(_) | Join(..)
        | Bring(..) => ROOT,
        SetAddress(..) | SetNextAddress(..) | SetAddresses(_) | SetSecondAddress(..) => ROOT,
        Stage(..) | Unstage { .. } => ROOT,
        SetClusterName(_) | SetToken(_) | SetKey(..) | Backup(_) => ROOT,
    }
}

#[test]
fn each_kind_of_request_is_allowed_to_its_roles() {
    let view = cluster();
    let mut wishes = Vec::new();
    for (path, _) in world::walk(&view) {
        wishes.extend(tree::write(&view, &path, &tree::read(&view, &path).unwrap_or_default(), 0));
        wishes.extend(tree::mkdir(&view, &format!("{path}/new")));
        wishes.extend(tree::rmdir(&view, &path));
        wishes.extend(tree::rename(&view, &path, &format!("{path}x")));
    }
    assert!(wishes.len() > 100);
    let commands = [
        "mv trash/old@1 volumes/old",
        "volumes/fresh/from db@",
        "volumes/db/from s undo=no",
        "volumes/db/serve-on none",
        "volumes/db/serve-on box1",
        "nodes/box1/address fd00::1",
        "nodes/box1/disks/vdd/pool main wipe=1",
        "nodes/box1/disks/vdd/pool main adopt=vg",
        "nodes/box1/use main=pve/data",
    ];
    wishes.extend(commands.map(|command| request(&view, command)));
    let (db, member) = (VolumeName::new("db").unwrap(), &view.intent.members["box1"]);
    wishes.extend([
        Wish::SetRole(db.clone(), world::on("box1"), true),
        Wish::Unchanged(db.clone(), 0),
        Wish::SettingsUnchanged(0),
        Wish::Stage(0, Box::new(Wish::SettingsUnchanged(0))),
        Wish::Unstage { token: 0, keep: true },
        Wish::Snap(SnapWish::Adopt(db.clone(), Vec::new())),
        Wish::Snap(SnapWish::Remove(Whose::Volumes(vec![db]), SnapshotName::new("s").unwrap())),
        Wish::Join(member.clone(), String::new()),
        Wish::Bring(member.clone(), String::new(), Vec::new()),
    ]);
    for wish in wishes.into_iter().flat_map(|wish| [wish.clone(), Wish::All(vec![wish])]) {
        assert_eq!(allowed(&view, &wish), row(&wish), "{wish:?}");
    }
}

#[test]
fn a_request_needs_the_rights_to_all_that_it_touches() {
    let mut view = cluster();
    world::change_intent(&mut view, |intent| {
        let (name, operators) = (GroupName::new("hr").unwrap(), UnixGroup::new("hr").ok());
        intent.volumes.get_mut("placed").unwrap().group = name.clone();
        let group = Group { name: name.clone(), operators, ..intent.groups["default"].clone() };
        intent.groups.insert(name, group);
        let web = intent.volumes.get_mut("web").unwrap();
        web.service = Some(Service::new(Spec::parse("mount=/srv/web").unwrap()).into());
        web.service_stopped = true;
    });
    for (command, roles) in [
        ("mkdir volumes/placed/snapshots/holdfast-backup-20990101T000000Z", "root"),
        ("volumes/fresh/from placed@", BOTH_OWNERS),
        ("volumes/fresh/from placed@s", BOTH_OWNERS),
        ("volumes/db/group hr", "root api ops+dev dev+hr ops+dev+hr"),
        ("trash-keep 0s", "root api ops+dev+hr"),
        ("volumes/web/deployed 0", ROOT),
        ("volumes/web/from db@", ROOT),
        ("volumes/web/from db@s", ROOT),
        ("rmdir volumes/web", ROOT),
        ("volumes/web/deployed 1", OWNER),
        ("volumes/web/from s", OWNER),
        ("volumes/web/size 2G", OWNER),
        ("volumes/fresh/from web@", OWNER),
    ] {
        assert_eq!(allowed(&view, &request(&view, command)), roles, "{command}");
    }
    // In a transaction, the service follows its volume to another name.
    let rename = Wish::RenameVolume(VolumeName::new("web").unwrap(), VolumeName::new("db").unwrap());
    let wishes = vec![request(&view, "rmdir volumes/db"), rename, request(&view, "volumes/db/deployed 0")];
    assert!(tree::transaction(&view, wishes[..2].to_vec()).is_ok());
    assert!(tree::transaction(&view, wishes).unwrap_err().text.contains("has a service"));
}

#[test]
fn the_leader_refuses_a_clone_whose_source_is_another_volume_by_then() {
    let mut session = Session::new();
    let mut view_after = |lines: &str| {
        for line in lines.split("; ") {
            assert!(session.command(&Command::parse(line).unwrap()).is_empty(), "{line}");
        }
        session.world.view(0).unwrap()
    };
    let seen = view_after(
        "cluster 3 9; mkdir volumes/a; mkdir volumes/b; mkdir volumes/new; write volumes/a/size 64M; write volumes/b/size 64M; quiet",
    );
    let wish = tree::authorised(&seen, &Role::Client, request(&seen, "volumes/new/from a@")).unwrap();
    let request = Request { seed: "ab".repeat(32), at_s: 0, wish };
    let refusal =
        |view: &View| admit(&view.world(), view.me.as_ref().unwrap(), &request).err().map(|it| it.errno);
    assert_eq!(refusal(&seen), None);
    assert_eq!(
        refusal(&view_after("mv volumes/a volumes/c; mv volumes/b volumes/a; quiet")),
        Some(Errno::Busy)
    );
}
