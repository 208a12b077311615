//! The rules for the cluster's images: those that are lost, or that the loss of one more server may take.

use meros_api::images::Copies;
use meros_objects::problem::{Problem, ProblemKind};

/// `is_shown` takes the namespaces whose images the caller may see.
pub(super) fn of_copies(copies: &Copies, is_shown: impl Fn(&str) -> bool) -> Vec<Problem> {
    let is_shown = |image: &&String| is_shown(image.split('/').next().unwrap_or_default());
    let (state, remedy) = match &copies.silent_servers[..] {
        [] => ("lost", "no server has all of it: push or deploy it again".to_owned()),
        silent => (
            "unavailable",
            format!("it is incomplete without {}: start that, or push it again", silent.join(", ")),
        ),
    };
    let lost = copies.lost.iter().filter(is_shown);
    let mut all =
        Vec::from_iter(lost.map(|image| Problem::new(ProblemKind::Image, image, state, &remedy)));
    if let count @ 1.. = copies.endangered.iter().filter(is_shown).count() {
        let detail = format!(
            "most servers lack a part of {count} of them, so the loss of one may lose it; servers fetch what they \
             lack if their disks have room"
        );
        all.push(Problem::new(ProblemKind::Cluster, "images", "too few copies", detail));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_images_of_shown_namespaces_are_named_and_counted() {
        let names = |all: &[&str]| Vec::from_iter(all.iter().map(ToString::to_string));
        let copies = Copies {
            lost: names(&["blog/a:1", "shop/a/b:1"]),
            endangered: names(&["blog/c:1", "blog/d:1", "wiki/c:1"]),
            silent_servers: names(&["10.0.0.2:5050"]),
            ..Copies::default()
        };
        let seen = |namespaces: &[&str]| of_copies(&copies, |name| namespaces.contains(&name));
        let [lost] = &seen(&["shop"])[..] else { panic!("shop has one image") };
        assert_eq!([&lost.name, &lost.state], ["shop/a/b:1", "unavailable"]);
        let [endangered] = &seen(&["wiki"])[..] else { panic!("wiki has lost nothing") };
        assert!(endangered.detail.contains("a part of 1 of them"), "{endangered:?}");
        assert!(seen(&["blog", "wiki"])[1].detail.contains("a part of 3 of them"));
    }
}
