//! The options that the built-in runtime keeps from tasks of other users than root.
//!
//! The agent decides with this at a launch, and lists the same options to frameworks.

/// An option that could give a task more than its user has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RootOption {
    /// `user`
    User,
    /// `group-add`
    GroupAdd,
    /// `cap-add`, unless the operator has listed the capabilities that all tasks may have.
    CapAdd,
    /// `device`
    Device,
    /// `oom-score-adj` below 0.
    OomScore,
    /// `userns=host`, unless the operator trusts the task's user.
    Userns,
}

impl RootOption {
    /// Each of them.
    pub const ALL: [Self; 6] =
        [Self::User, Self::GroupAdd, Self::CapAdd, Self::Device, Self::OomScore, Self::Userns];

    /// The one that an option of `docker run` is, if any.
    pub fn of(name: &str, value: &str) -> Option<Self> {
        let option = Self::ALL.into_iter().find(|it| it.name() == name)?;
        let is_harmless = option == Self::OomScore && !value.parse().is_ok_and(|it: i32| it < 0);
        (!is_harmless).then_some(option)
    }

    /// Its name in `docker run`.
    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::GroupAdd => "group-add",
            Self::CapAdd => "cap-add",
            Self::Device => "device",
            Self::OomScore => "oom-score-adj",
            Self::Userns => "userns",
        }
    }

    /// Whether only root may have it. `is_remapped`: the container has a user namespace.
    pub fn needs_root(self, is_remapped: bool) -> bool {
        !is_remapped || matches!(self, Self::Device | Self::OomScore | Self::Userns)
    }

    /// What a task of `user` is told.
    pub fn refusal(self, user: &str) -> String {
        let what = match self {
            Self::Device => "devices of the host".to_owned(),
            Self::OomScore => "an oom-score-adj below 0".to_owned(),
            _ => format!("the option {}", self.name()),
        };
        let other = match self {
            Self::Userns => ", or add its user to the agent's --userns-trusted-users",
            _ if self.needs_root(true) => "",
            _ => ", or --userns-remap on the agent",
        };
        format!(
            "only tasks of root can have {what}, and this one's user is {user:.60}: \
             set \"user\": \"root\" in its definition{other}"
        )
    }
}
