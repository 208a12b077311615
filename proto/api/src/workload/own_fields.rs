//! The fields of apps and pods that Marathon doesn't have.
//!
//! They are stored and shown as labels, which pass through all of Marathon's clients. Those fail on fields that they
//! don't know, or drop them when they send an app back.

use meros_proto::labels;

/// What a new value of a field does to an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It makes a new revision, which replaces the instances.
    Revision,
    /// It is deployed. Its text replaces no instance, although a part of its meaning may.
    Rule,
    /// It holds at once, and no deployment locks it. A part of its meaning may still make a revision.
    Live,
}

/// Declares the fields, so that none can lack a property or be missing from `ALL`.
macro_rules! fields {
    ($($field:ident = $name:literal, $label:ident, $effect:ident;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum OwnField {
            $($field,)*
        }

        impl OwnField {
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$field),*];

            /// Its name in the JSON of an app or pod.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$field => $name,)*
                }
            }

            pub fn label(self) -> &'static str {
                match self {
                    $(Self::$field => labels::$label,)*
                }
            }

            pub fn effect(self) -> Effect {
                match self {
                    $(Self::$field => Effect::$effect,)*
                }
            }
        }
    };
}

fields! {
    Rollout = "rollout", ROLLOUT, Live;
    Placement = "placement", PLACEMENT, Rule;
    DisruptionBudget = "disruptionBudget", DISRUPTION_BUDGET, Rule;
    Global = "global", GLOBAL, Revision;
    Ordered = "ordered", ORDERED, Rule;
    Routes = "routes", ROUTES, Live;
    Autoscale = "autoscale", AUTOSCALE, Live;
    PriorityClass = "priorityClass", PRIORITY_CLASS, Revision;
}

impl OwnField {
    /// Whether its value is text, which its label has as it is. The other labels have JSON.
    pub fn is_text(self) -> bool {
        match self {
            Self::PriorityClass => true,
            Self::Rollout
            | Self::Placement
            | Self::DisruptionBudget
            | Self::Global
            | Self::Ordered
            | Self::Routes
            | Self::Autoscale => false,
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|field| field.name() == name)
    }

    /// The labels of the fields with this effect.
    pub fn labels_with(effect: Effect) -> impl Iterator<Item = &'static str> {
        Self::ALL.into_iter().filter(move |field| field.effect() == effect).map(Self::label)
    }
}
