//! The entries of `--share`: the users and groups that may use another user's private network.

use std::ffi::CString;
use std::fmt;
use std::str::FromStr;

use nix::unistd::{Group, User, getgrouplist};

use super::ssh_hosts::parse_user;
use crate::model::parse::excerpt;

/// An entry of `--share`. It holds a name, because ids can differ between hosts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UserOrGroup {
    /// `USER`
    User(String),
    /// `@GROUP`: all members of a Unix group.
    Group(String),
}

/// The text is neither `USER` nor `@GROUP`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is neither a user name nor @GROUP")]
pub struct InvalidUserOrGroup(String);

impl UserOrGroup {
    /// Whether `user` is this user or a member of this group. This queries the name service, which can block.
    pub fn includes_user(&self, user: &User) -> nix::Result<bool> {
        match self {
            Self::User(name) => Ok(User::from_name(name)?.is_some_and(|named| named.uid == user.uid)),
            Self::Group(name) => {
                let (Some(group), Ok(user_name)) = (Group::from_name(name)?, CString::new(user.name.as_str())) else {
                    return Ok(false);
                };
                Ok(getgrouplist(&user_name, user.gid)?.contains(&group.gid))
            }
        }
    }

    /// Whether this host knows the user or group.
    #[must_use]
    pub fn exists(&self) -> bool {
        match self {
            Self::User(name) => User::from_name(name).is_ok_and(|user| user.is_some()),
            Self::Group(name) => Group::from_name(name).is_ok_and(|group| group.is_some()),
        }
    }
}

impl FromStr for UserOrGroup {
    type Err = InvalidUserOrGroup;

    fn from_str(text: &str) -> Result<Self, InvalidUserOrGroup> {
        match text.strip_prefix('@') {
            Some(group) => parse_user(group).map(Self::Group),
            None => parse_user(text).map(Self::User),
        }
        .map_err(|_| InvalidUserOrGroup(excerpt(text)))
    }
}

impl fmt::Display for UserOrGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => f.write_str(name),
            Self::Group(name) => write!(f, "@{name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sharing_entry_must_be_user_or_group_name() {
        assert_eq!("@lab".parse(), Ok(UserOrGroup::Group("lab".to_owned())));
        for text in ["bob", "bob@example.org", "@lab"] {
            assert_eq!(text.parse::<UserOrGroup>().unwrap().to_string(), text);
        }
        for text in ["", "@", "@@lab", "-x", "a b", "a,b", "*"] {
            assert!(text.parse::<UserOrGroup>().is_err(), "{text}");
        }
    }
}
