//! Macros that compile only while a public item keeps its shape.

/// Constructs a struct from exactly these fields.
macro_rules! fields {
    ($name:ty { $($field:ident: $type:ty),* $(,)? }) => {
        const _: fn($($type),*) -> $name = |$($field),*| {
            type Struct = $name;
            Struct { $($field),* }
        };
    };
}

/// Matches an enum without a wildcard, and constructs each variant that has data.
macro_rules! variants {
    ($name:ty {
        $($variant:ident $(($item:ty))? $({ $($field:ident: $type:ty),* })?),* $(,)?
    }) => {
        const _: fn($name) = |value| {
            type Enum = $name;
            $($(let _: fn($item) -> Enum = Enum::$variant;)?)*
            $($(let _: fn($($type),*) -> Enum = |$($field),*| Enum::$variant { $($field),* };)?)*
            match value {
                $(Enum::$variant $((any!($item)))? $({ $($field: _),* })? => {})*
            }
        };
    };
}

/// The pattern `_`, for a value of this type.
macro_rules! any {
    ($type:ty) => {
        _
    };
}

/// Requires these traits, and `Send` and `Sync`.
macro_rules! implements {
    ($name:ty: $($bound:path),* $(,)?) => {
        const _: () = {
            const fn check<T: Send + Sync $(+ $bound)*>() {}
            check::<$name>();
        };
    };
}

/// Calls a function with arguments of these types, and checks the type of its result.
macro_rules! sync_fn {
    ($($path:ident)::+($($arg:ident: $type:ty),* $(,)?) -> $result:ty) => {
        const _: () = {
            fn check($($arg: $type),*) {
                let _result: $result = $($path)::+($($arg),*);
            }
        };
    };
}

/// Like `sync_fn`, for a function that returns a future. The future must be `Send`.
macro_rules! async_fn {
    ($($path:ident)::+($($arg:ident: $type:ty),* $(,)?) -> $result:ty) => {
        const _: () = {
            fn returns(_: impl Future<Output = $result> + Send) {}
            fn check($($arg: $type),*) {
                returns($($path)::+($($arg),*));
            }
        };
    };
}

/// Like `sync_fn`, for a function that returns an iterator of this kind.
macro_rules! iterator_fn {
    ($($path:ident)::+($($arg:ident: $type:ty),* $(,)?) -> $kind:ident<$item:ty>) => {
        const _: () = {
            fn returns<T>(_: impl $kind<Item = T>) {}
            fn check($($arg: $type),*) {
                returns::<$item>($($path)::+($($arg),*));
            }
        };
    };
}

/// Reads these fields of a struct that may gain others.
macro_rules! has_fields {
    ($name:ty { $($field:ident: $type:ty),* $(,)? }) => {
        $(const _: fn($name) -> $type = |value| value.$field;)*
    };
}

/// Matches these variants of an enum that may gain others, as its variants may gain fields.
macro_rules! has_variants {
    ($name:ty {
        $($variant:ident $(($item:ty))? $({ $($field:ident: $type:ty),* })?),* $(,)?
    }) => {
        const _: fn(&$name) = |value| {
            type Enum = $name;
            $($(let _: fn($item) -> Enum = Enum::$variant;)?)*
            $(if let Enum::$variant $((any!($item)))? $({ $($field,)* .. })? = value {
                $($(let _: &$type = $field;)*)?
            })*
        };
    };
}
